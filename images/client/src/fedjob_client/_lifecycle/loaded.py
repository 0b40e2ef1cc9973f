"""Hold a job's trainer."""

import gc
from collections.abc import Callable
from typing import TypeVar

from fedjob_client.data.dataset import Dataset, Split
from fedjob_client.errors import (
    Cancelled,
)
from fedjob_client.local.model_files import LoadedModel
from fedjob_client.trainer import ClientContext, Trainer
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.errors import ErrorCode, Refusal
from fedjob_protocol.tables.preparation import Preparation

Result = TypeVar("Result")


class Loaded:
    """A job with its trainer and model in memory. A trainer that failed is replaced by a new one."""

    def __init__(
        self, config: ClientConfig, context: ClientContext, make: Callable[[], Trainer], model: LoadedModel | None
    ) -> None:
        self.config = config
        self.context = context
        self.model = model
        """The job's model file, if it has one."""
        self._make = make
        self._has_failed = False
        self.current_trainer: Trainer | None = make()
        """The trainer, which may have failed; ``None`` while a new one is created."""

    @property
    def trainer(self) -> Trainer:
        """The current trainer, for reading its attributes.

        Raises:
            Refusal: ``unavailable``: it failed, and the next one is not ready.
        """
        if (trainer := self.current_trainer) is None:
            raise Refusal(ErrorCode.UNAVAILABLE, "the trainer failed, and a new one is not ready yet")
        return trainer

    def held_out(self) -> Split:
        """Return the client's held-out examples; raise `DataError` if it has none."""
        dataset = getattr(self.trainer, "dataset", None)
        return (dataset if isinstance(dataset, Dataset) else self.context.load_data()).test

    def working_trainer(self, columns: tuple[str, ...] | None = None) -> Trainer:
        """Return a working trainer. Call it in the worker's thread: this may create one, which takes time.

        ``columns`` is the order of a task. A trainer that has read its examples in another one is replaced.
        """
        order = self.context.column_order
        if (columns and order and order.adopt(columns)) or self._has_failed:
            self.current_trainer = None
            gc.collect()  # memory, also a GPU's, may not be enough for two trainers
            self._has_failed = False
        if self.current_trainer is None:
            self.current_trainer = self._make()
        return self.current_trainer

    def use_trainer(self, function: Callable[[Trainer], Result], columns: tuple[str, ...] | None = None) -> Result:
        """Call a function with the trainer. If it raises, the next call gets a new trainer."""
        trainer = self.working_trainer(columns)
        try:
            return function(trainer)
        except Cancelled:
            raise
        except BaseException:
            self._has_failed = True
            raise

    @property
    def indices(self) -> range:
        """Its one client, as a host has its clients."""
        return range(self.config.index, self.config.index + 1)

    def call(
        self,
        index: int,  # noqa: ARG002 - there is one
        function: Callable[["Loaded"], Result],
        *,
        step: tuple[int, int] | None = None,  # noqa: ARG002 - as on a host
        columns: tuple[str, ...] | None = None,
        preparation: Preparation | None = None,  # noqa: ARG002 - as on a host
    ) -> Result:
        """Call a function with this job, as a host does for one of its clients."""
        return self.use_trainer(lambda _: function(self), columns)
