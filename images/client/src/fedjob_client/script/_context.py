"""Tell a script which client it is. This also works in the processes that it starts, such as loaders' workers."""

import os
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any

from fedjob_protocol._runtime.environment import SCRIPT_VARIABLE

if TYPE_CHECKING:
    from fedjob_client._scripts.messages import Launch
    from fedjob_client.data.dataset import Dataset
    from fedjob_client.trainer import ClientContext

# ruff: noqa: PLC0415 - a script that runs alone should not wait for the client's imports


@dataclass(frozen=True, slots=True, kw_only=True)
class ScriptContext:
    """The client that runs a script. A script that runs alone is client 0 of 1."""

    index: int = 0
    """The client's index, unique in the job; 0 at the evaluator."""
    name: str = "clients-0"
    group: str = "clients"
    seed: int = 0
    """The job's seed, which is the same at all clients."""
    is_federated: bool = False
    """False if the script runs alone."""

    @property
    def clients(self) -> int:
        """The number of client indices, to divide common data. At a site, reading it raises `TrainerError`."""
        return launch().context.clients if self.is_federated else 1

    @property
    def device(self) -> Any:
        """The `torch.device` of this process: its GPU, or the CPU. It follows the manifest's ``device``."""
        from fedjob_client.script._placement import own_device
        from fedjob_protocol.config import Device

        return own_device(launch().context.device if self.is_federated else Device.AUTO)

    def data_path(self) -> Path:
        """Return the file or folder of ``data.path``; for an object's URL, a local copy. It needs a job."""
        return self._client("data_path").data_path()

    def load_data(self) -> "Dataset":
        """Read this client's part of the manifest's dataset. It needs a job."""
        from fedjob_client.errors import DataError
        from fedjob_protocol._tables.summary import SURVEYED

        client = self._client("load_data")
        if client.data.name in SURVEYED:
            raise DataError(f"a script cannot load the data set {client.data.name}; read the files in data_path()")
        return client.load_data()

    def _client(self, method: str) -> "ClientContext":
        from fedjob_client.errors import DataError

        if not self.is_federated:
            raise DataError(f"{method}() needs a job, but the script runs alone; check script.context().is_federated")
        return launch().context


def context() -> ScriptContext:
    """Return the client that runs this script."""
    if SCRIPT_VARIABLE not in os.environ:
        return ScriptContext()
    client = launch().context
    return ScriptContext(
        index=client.index,
        name=client.name,
        group=client.group,
        seed=client.seed,
        is_federated=True,
    )


@cache
def launch() -> "Launch":
    """Return the client's settings for this process. Those of the data note which of them are read."""
    from fedjob_client._instrumentation.watched_settings import watched_data
    from fedjob_client._scripts.messages import Launch

    given = Launch.read(os.environ)
    client = replace(given.context, data=watched_data(given.context.data, set()))
    return replace(given, context=client)
