"""The clients of one process, each of which behaves as if it had a process of its own.

A host creates a client's trainer for each call, restores its state from files, and drops it afterwards. So its memory
does not grow with its clients, and a restart changes nothing. A client that would lose something that way stays in
memory, as a *resident*.
"""

from collections.abc import Callable
from functools import lru_cache
from pathlib import Path
from typing import TypeVar

from fedjob_client._datasets.shared import SharedData
from fedjob_client._files.folders import own_files
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._lifecycle.loader import MAX_KNOWN_CLIENTS, TrainerLoader
from fedjob_client._lifecycle.state_files import Step
from fedjob_client._lifecycle.stateless import not_stateless
from fedjob_client.errors import Cancelled
from fedjob_client.settings import Settings
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.config import ClientConfig

Result = TypeVar("Result")


class HostedClients:
    """Imports the trainer once, and creates a client's trainer for each call. Use it from one thread.

    Args:
        config: The job, as the first client has it.
        settings: The settings of the process.

    Raises:
        ClientError: The trainer, the data or the model file cannot be used.
    """

    def __init__(self, config: ClientConfig, settings: Settings) -> None:
        self.indices = range(config.index, config.index + (config.hosts or 1))
        self._config_of = lru_cache(MAX_KNOWN_CLIENTS)(config.of_client)
        self._loader = TrainerLoader(config, settings, SharedData())
        self._residents: dict[int, Loaded] = {}
        """Clients whose state is in no folder, or whose algorithm has a cache. A guest is never among them."""
        self._files_of_start: dict[int, set[Path]] | None = None
        """The files that the first client has made when the process started, as a download does."""

    def call(
        self,
        index: int,
        function: Callable[[Loaded], Result],
        *,
        step: tuple[int, int] | None = None,
        columns: tuple[str, ...] | None = None,
        preparation: Preparation | None = None,
    ) -> Result:
        """Call a function with one client's loaded job, and store its state. The function must not keep the job."""
        resident = self._residents.get(index)
        loaded = resident or self._loader.load(self._config_of(index), columns, step)
        try:
            result = loaded.call(index, function, step=step, columns=columns, preparation=preparation)
        except Cancelled:
            raise
        except BaseException:
            self._loader.bases.clear()  # the failed call may have changed the cached pretrained weights
            raise
        if loaded.config.stateless:
            self._check_files(loaded, step)
        # A trainer that may have a state has to be created within a step, so one that only answers queries is dropped.
        may_stay = step is not None or (loaded.site_cache.is_used and self._loader.profile.keeps_nothing)
        if may_stay and index in self.indices and not loaded.is_disposable:
            self._residents[index] = loaded
        return result

    def _check_files(self, loaded: Loaded, step: Step | None) -> None:
        """Refuse the files of a stateless client, which another host would not have."""
        files = own_files(loaded.config)
        if self._files_of_start is None:
            self._files_of_start = {} if step is not None else {loaded.config.index: files}
        if step is not None and (written := files.difference(self._files_of_start.get(loaded.config.index, ()))):
            raise not_stateless(f"writes {min(written).name} into its working folder", "use an absolute path")
