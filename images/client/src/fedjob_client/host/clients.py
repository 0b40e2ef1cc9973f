"""The clients of one process, each of which behaves as if it had a process of its own."""

import logging
import os
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import TypeVar

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client.data.shared import SharedData
from fedjob_client.host.generators import States, current_states, set_states
from fedjob_client.host.keeper import Keeper, Observations
from fedjob_client.host.pickling import NotStorableError
from fedjob_client.host.spare import Spare
from fedjob_client.program.loading import JobLoader
from fedjob_client.settings import Settings, set_identity
from fedjob_client.tables.trainer import TableTrainer
from fedjob_client.trainer import ClientContext, Trainer
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.tables.preparation import Preparation

Result = TypeVar("Result")

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Resident:
    """A client whose state cannot be stored, so that its trainer stays in memory."""

    loaded: Loaded
    keeper: Keeper
    generators: States = field(default_factory=current_states)


class HostedClients:
    """Imports the trainer once, and creates a client's trainer for each call. Use it from one thread.

    Args:
        config: The job, as the first client has it.
        settings: Of the process.
        secret: Seeds the global generators that the trainer leaves unseeded. Default: a random one.

    Raises:
        ClientError: The trainer, the data or the model file cannot be used.
    """

    def __init__(self, config: ClientConfig, settings: Settings, secret: bytes | None = None) -> None:
        self.indices = range(config.index, config.index + (config.hosts or 1))
        self._config, self._has_folder = config, settings.state_dir is not None
        self._observations = Observations(secret)
        self._spare = Spare(self._observations.is_shared)
        self._residents: dict[int, _Resident] = {}
        self._has_warned = False
        set_identity(os.environ, config)
        with self._observations.first_states.importing():
            self._loader = JobLoader(config, settings, SharedData())

    def call(
        self,
        index: int,
        function: Callable[[Loaded], Result],
        *,
        step: tuple[int, int] | None = None,
        columns: tuple[str, ...] | None = None,
        preparation: Preparation | None = None,
    ) -> Result:
        """Call a function with one client's job, and store what its trainer keeps.

        Args:
            index: The client.
            function: Must not keep the job. If it raises, nothing is stored.
            step: The round, and 0 for the initial model or a training, 1 for an evaluation. ``None`` for a question,
                which neither needs nor leaves a state.
            columns: The order of the features of the data set ``csv``.
            preparation: For the data set ``table``.

        Raises:
            ClientError: The trainer, its data or its stored state cannot be used.
        """
        config = self._config.of_client(index)
        set_identity(os.environ, config)
        is_training = step is not None and step[0] > 0 and step[1] == 0
        if (resident := self._residents.get(index)) is not None:
            loaded, keeper = resident.loaded, resident.keeper
            keeper.step = step
            set_states(resident.generators)
        else:
            keeper = Keeper(index, self._loader.state_folder(config), self._observations)
            keeper.step = step
            loaded = self._loader.load(config, columns, partial(self._create, keeper, is_training=is_training))
        trainer = loaded.working_trainer(columns)
        if preparation is not None and isinstance(trainer, TableTrainer):
            trainer.prepare(preparation)
        result = function(loaded)
        if step is not None and (resident is not None or not self._stored(index, keeper)):
            self._residents[index] = _Resident(loaded=loaded, keeper=keeper)
        self._spare.release(is_unchanged=is_training and resident is None and keeper.has_no_state)
        return result

    def _create(
        self, keeper: Keeper, make: Callable[[], Trainer], context: ClientContext, *, is_training: bool
    ) -> Trainer:
        if self._observations.unstable:  # such trainers are never the same
            return keeper.create(make)
        return keeper.create(partial(self._spare.trainer, make, context, is_training=is_training))

    def _stored(self, index: int, keeper: Keeper) -> bool:
        """Store a client's state; return whether its trainer can be dropped."""
        if not self._has_folder:
            return self._config.trainer is None and not self._config.model.exclude
        try:
            keeper.store()
        except NotStorableError as error:
            if not self._has_warned:
                _log.warning(
                    "keeping the trainers of such clients in memory, where a restart loses their state: "
                    "the attribute %s (client %d)",
                    error,
                    index,
                )
            self._has_warned = True
            return False
        return True
