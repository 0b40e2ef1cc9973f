"""Federated learning from Python, on this machine or on Kubernetes. Start with `Job`, or `open` an existing run.

This package also has the command line. It may import the protocol and the operator; it starts clients and aggregators
as processes.
"""

import importlib
from typing import TYPE_CHECKING

from fedjob_protocol._compat import old_names

__all__ = [
    "ClusterArguments",
    "ClusterError",
    "DataError",
    "Description",
    "Federation",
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
    "Privacy",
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

old_names.install(__name__)

if TYPE_CHECKING:
    from fedjob._api.arguments import ClusterArguments, RunArguments
    from fedjob._api.federation import Federation
    from fedjob._api.flower import FlowerApp
    from fedjob._api.functions import doctor, fetch_data, list_runs, open  # noqa: A004 - like gzip.open
    from fedjob._api.job import Job
    from fedjob._api.model import Model
    from fedjob._api.records import Records
    from fedjob._api.report import Report
    from fedjob._api.run import Logs, Run
    from fedjob._errors import (
        ClusterError,
        DataError,
        FedjobError,
        FedjobWarning,
        JobFailedError,
        JobStoppedError,
        ManifestError,
        ProgramError,
        ResultError,
        StorageError,
        UsageError,
        WaitTimeoutError,
    )
    from fedjob._local.logs import LogLine
    from fedjob._results.description import Description
    from fedjob._results.verification import Verification
    from fedjob_operator._report.privacy import Privacy
else:

    def __getattr__(name: str) -> object:
        """Import the library on first use: that takes longer than all of ``fedjob --help``."""
        if name == "__version__":
            return importlib.import_module("fedjob_protocol._codes.routes").__version__
        homes = "_errors", "_api.run", "_api.job", "_api.functions", "_api.federation", "_api.flower"
        if name in __all__:
            for home in homes:
                members = vars(importlib.import_module(f"fedjob.{home}"))
                if name in members:
                    return members[name]
        return old_names.moved(__name__, name)

    def __dir__() -> list[str]:
        return __all__
