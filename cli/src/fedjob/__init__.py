"""Federated learning from Python, on this machine or on Kubernetes. Start with `Job`, or `open` an existing run.

This package also has the command line. It may import the protocol and the operator; it starts clients and aggregators
as processes.
"""

import importlib
from typing import TYPE_CHECKING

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
    "Project",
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
    "fit",
    "list_runs",
    "open",
]

if TYPE_CHECKING:
    from fedjob._api.arguments import ClusterArguments, RunArguments
    from fedjob._api.federation import Federation
    from fedjob._api.fit import fit
    from fedjob._api.flower import FlowerApp
    from fedjob._api.functions import doctor, fetch_data, list_runs, open  # noqa: A004 - like gzip.open
    from fedjob._api.job import Job
    from fedjob._api.model import Model
    from fedjob._api.project import Project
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
    _HOMES = {
        "ClusterArguments": "fedjob._api.arguments",
        "Description": "fedjob._results.description",
        "Federation": "fedjob._api.federation",
        "FlowerApp": "fedjob._api.flower",
        "Job": "fedjob._api.job",
        "LogLine": "fedjob._local.logs",
        "Logs": "fedjob._api.run",
        "Model": "fedjob._api.model",
        "Privacy": "fedjob_operator._report.privacy",
        "Project": "fedjob._api.project",
        "Records": "fedjob._api.records",
        "Report": "fedjob._api.report",
        "Run": "fedjob._api.run",
        "RunArguments": "fedjob._api.arguments",
        "Verification": "fedjob._results.verification",
        "doctor": "fedjob._api.functions",
        "fetch_data": "fedjob._api.functions",
        "fit": "fedjob._api.fit",
        "list_runs": "fedjob._api.functions",
        "open": "fedjob._api.functions",
    }
    """The module of each public name, apart from the errors."""

    def __getattr__(name: str) -> object:
        """Import the library on first use: that takes longer than all of ``fedjob --help``."""
        if name == "__version__":
            return importlib.import_module("fedjob_protocol._codes.routes").__version__
        if name in __all__:
            return getattr(importlib.import_module(_HOMES.get(name, "fedjob._errors")), name)
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

    def __dir__() -> list[str]:
        return __all__
