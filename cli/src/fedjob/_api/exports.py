"""The objects behind `fedjob.__all__`, which the first use of one imports."""

from fedjob._api.arguments import ClusterArguments, RunArguments
from fedjob._api.flower import FlowerApp
from fedjob._api.functions import doctor, fetch_data, list_runs, open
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
