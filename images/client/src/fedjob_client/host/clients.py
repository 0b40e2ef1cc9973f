"""The clients of one process, each of which behaves as if it had a process of its own."""

import os
from collections.abc import Callable
from typing import TypeVar

from fedjob_client.data.shared import SharedData
from fedjob_client.program.loading import JobLoader
from fedjob_client.settings import Settings, set_identity
from fedjob_client.tables.trainer import TableTrainer
from fedjob_client.tasks.trainer_thread import Loaded
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.tables.preparation import Preparation

Result = TypeVar("Result")


class HostedClients:
    """Imports the trainer, and creates a client's trainer for each call. Use it from one thread.

    Raises:
        ClientError: The trainer, the data or the model file cannot be used.
    """

    def __init__(self, config: ClientConfig, settings: Settings) -> None:
        self.indices = range(config.index, config.index + (config.hosts or 1))
        self._config = config
        set_identity(os.environ, config)
        self._loader = JobLoader(config, settings, SharedData())
        self._alive: dict[int, Loaded] = {}

    def call(
        self,
        index: int,
        function: Callable[[Loaded], Result],
        *,
        step: tuple[int, int] | None = None,
        columns: tuple[str, ...] | None = None,
        preparation: Preparation | None = None,
    ) -> Result:
        """Call a function with one client's job."""
        config = self._config.of_client(index)
        set_identity(os.environ, config)
        loaded = self._alive.get(index) or self._loader.load(config, columns)
        trainer = loaded.working_trainer(columns)
        if preparation is not None and isinstance(trainer, TableTrainer):
            trainer.prepare(preparation)
        if step is not None and (config.trainer or config.model.exclude):
            self._alive[index] = loaded
        return function(loaded)
