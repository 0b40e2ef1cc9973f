"""Federated learning from Python, on this machine or on Kubernetes. Start with `Job`, or `open` an existing run."""

import importlib
from typing import TYPE_CHECKING

from fedjob_protocol import old_names

__all__ = [
    "ClusterArguments",
    "ClusterError",
    "DataError",
    "Description",
    "FedjobError",
    "FedjobWarning",
    "FlowerApp",
    "Job",
    "JobFailedError",
    "JobStoppedError",
    "LogLine",
    "Logs",
    "ManifestError",
    "Model",
    "ProgramError",
    "Records",
    "Report",
    "ResultError",
    "Run",
    "RunArguments",
    "StorageError",
    "UsageError",
    "Verification",
    "WaitTimeoutError",
    "doctor",
    "fetch_data",
    "list_runs",
    "open",
]

old_names.install()

if TYPE_CHECKING:
    from fedjob._api.exports import *  # noqa: F403 - limited by __all__
else:

    def __getattr__(name: str) -> object:
        """Import the library on first use: that takes longer than all of ``fedjob --help``."""
        if name == "__version__":
            return importlib.import_module("fedjob_protocol.routes").__version__
        if name in __all__:
            return getattr(importlib.import_module("fedjob._api.exports"), name)
        return old_names.moved(__name__, name)

    def __dir__() -> list[str]:
        return __all__
