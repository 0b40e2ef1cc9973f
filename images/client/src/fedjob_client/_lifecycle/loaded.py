"""Call a client's trainer. Every step of every client passes through `Loaded.call`."""

import gc
import os
from collections.abc import Callable
from typing import Any, TypeVar

from fedjob_client._differential.tables import check_preparation
from fedjob_client._lifecycle.generators import current_states, set_states
from fedjob_client._lifecycle.keeper import StateKeeper, StateSettings
from fedjob_client._lifecycle.model_signature import MeaningTracker
from fedjob_client._lifecycle.profile import TrainerProfile
from fedjob_client._lifecycle.provenance import ProvenanceTracker
from fedjob_client._lifecycle.state_files import Step
from fedjob_client._tables.example_trainer import ExampleTrainer
from fedjob_client._tables.trainer import TableTrainer
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.site_cache import SiteCache
from fedjob_client._training.wrappers import current_preparation, examples_of, inner_trainer, table_of
from fedjob_client.data.dataset import Dataset, Split
from fedjob_client.errors import Cancelled
from fedjob_client.settings import set_identity
from fedjob_client.trainer import ClientContext, Trainer
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.config import ClientConfig

Result = TypeVar("Result")


class Loaded:
    """A job with its trainer and model in memory. A trainer that failed is replaced by a new one."""

    def __init__(
        self,
        config: ClientConfig,
        context: ClientContext,
        make: Callable[[], Trainer],
        model: LoadedModel | None,
        keeper: StateKeeper | None = None,
        provenance: ProvenanceTracker | None = None,
        meaning: MeaningTracker | None = None,
    ) -> None:
        self.config = config
        self.context = context
        self.model = model
        """The job's model file, if it has one."""
        self.keeper = keeper or StateKeeper(config.index, TrainerProfile(), StateSettings())
        """Has the state of the trainers that were created through it."""
        self.provenance = provenance
        self.meaning = meaning or MeaningTracker(hides_names=True)
        self.check_preparation: Callable[[Trainer, Preparation], None] = lambda *_: None
        """May refuse the inputs of a model, before any row is converted."""
        self.load_twin: Callable[[tuple[str, ...] | None, Step | None], Loaded] | None = None
        """Loads the job again, with a trainer and a state of its own. Set if training alone needs that."""
        self.site_cache = SiteCache()
        self._twin: Loaded | None = None
        self._make = make
        self._is_stale = False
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

    @property
    def table(self) -> TableTrainer | None:
        """The wrapper that holds the client's table, images or texts; ``None`` if the trainer reads its own data."""
        return table_of(self.trainer)

    @property
    def examples(self) -> ExampleTrainer | None:
        """The same object as `table` for the data sets ``images`` and ``texts``, and otherwise ``None``."""
        return examples_of(self.trainer)

    @property
    def preparation(self) -> Preparation | None:
        """The rules by which the rows of `table` become examples; ``None`` before the survey, or without a table."""
        return current_preparation(self.trainer)

    @property
    def inner(self) -> Any:
        """The trainer that the job names, without wrappers. Before the survey of a table, this raises `DataError`."""
        return inner_trainer(self.trainer)

    def held_out(self) -> Split:
        """Return the client's held-out examples; raise `DataError` if it has none."""
        dataset = getattr(self.trainer, "dataset", None)
        return (dataset if isinstance(dataset, Dataset) else self.context.load_data()).test

    def working_trainer(self, columns: tuple[str, ...] | None = None) -> Trainer:
        """Return a working trainer. Call it in the worker's thread: this may create one, which takes time.

        ``columns`` is the order of a task. A trainer that has read its examples in another one is replaced.
        """
        order = self.context.column_order
        if (columns and order and order.adopt(columns)) or self._is_stale:
            self.current_trainer, self.site_cache = None, SiteCache()  # the new trainer may read other rows
            self.keeper.release()
            gc.collect()  # memory, also a GPU's, may not be enough for two trainers
            self._is_stale = False
        if self.current_trainer is None:
            self.current_trainer = self._make()
        return self.current_trainer

    def discard_trainer(self) -> None:
        """Let the next call start with a new trainer and the stored state, as after a restart."""
        self._is_stale = True

    def use_trainer(self, function: Callable[[Trainer], Result], columns: tuple[str, ...] | None = None) -> Result:
        """Call a function with the trainer. If it raises, the next call gets a new trainer."""
        trainer = self.working_trainer(columns)
        try:
            return function(trainer)
        except Cancelled:
            raise
        except BaseException:
            self._is_stale = True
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
        step: Step | None = None,
        columns: tuple[str, ...] | None = None,
        preparation: Preparation | None = None,
    ) -> Result:
        """Call a function with this job, and store what its trainer keeps.

        Args:
            index: The client.
            function: Finds the state that the last earlier step has left. If it raises, nothing is stored.
            step: The round, and 0 for the initial model or a training, 1 for an evaluation. ``None`` for a question,
                which neither needs nor leaves a state.
            columns: The order of the features of the data set ``csv``.
            preparation: For the data set ``table``.

        Raises:
            ClientError: The trainer, its data or its stored state cannot be used.
        """
        set_identity(os.environ, self.config)
        try:
            self._begin(step, columns, preparation)
            with self.keeper.running():
                return function(self)
        except Cancelled:
            raise
        except BaseException:
            self._is_stale |= step is not None and step[1] == 0  # the failure may have damaged more than the state
            raise
        finally:
            self.keeper.end()

    def call_alone(
        self,
        function: Callable[["Loaded"], Result],
        *,
        step: Step,
        columns: tuple[str, ...] | None,
        preparation: Preparation | None,
    ) -> Result:
        """Within a `call`, do the same for the model that the client trains alone. This job's state is not changed."""
        if self.load_twin is None:
            return function(self)
        generators = current_states()
        try:
            self._twin = twin = self._twin or self.load_twin(columns, step)
            return twin.call(self.config.index, function, step=step, columns=columns, preparation=preparation)
        finally:
            set_states(generators)
            if self._twin and self._twin.keeper.settings.is_dropped and self._twin.is_disposable:
                self._twin = None

    @property
    def is_disposable(self) -> bool:
        """True if nothing is lost with this object."""
        is_twin_disposable = self._twin is None or self._twin.is_disposable
        return self.keeper.is_disposable and is_twin_disposable and not self.site_cache.is_used

    def _begin(self, step: Step | None, columns: tuple[str, ...] | None, preparation: Preparation | None) -> None:
        self.keeper.step = step
        was_stale, self._is_stale = self._is_stale, True  # until the state is restored in full
        self._is_stale = was_stale or not self.keeper.begin(step)
        trainer = self.working_trainer(columns)
        if preparation is not None and isinstance(trainer, TableTrainer):
            self.check_preparation(trainer, preparation)
            check_preparation(self.config, trainer, preparation)  # first: the errors of preparing tell about the rows
            trainer.prepare(preparation)
