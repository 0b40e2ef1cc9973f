"""The questions about a running job that a workload answers in its ``status.py``.

A workload is a kind of job with its own folder in `fedjob_workloads`. It subclasses `WorkloadStatus`, and names an
instance ``STATUS``. The decision asks it for warnings after each committed round, and whether a failed attempt at a
round is final. All methods are pure.
"""

from collections.abc import Iterable, Sequence
from typing import ClassVar

from fedjob_operator._api.spec import FederatedJobSpec, built_in_model_name
from fedjob_operator._api.status import JobWarning
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._registry.workloads import part_of_job, part_of_tables
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import TableSurvey
from fedjob_protocol.aggregator_api import FailedClient, RoundRecord


class WorkloadStatus:
    """A workload's warnings and failures. The defaults serve the jobs without a workload."""

    has_permanent_errors: ClassVar[bool] = False
    """True if a client that cannot load its data fails the job at once, and only `attempt_failure` judges rounds."""
    warns_of_empty_clients: ClassVar[bool] = False
    """True if its own warnings name the clients without examples, so the engine does not."""
    result_warning_reason: ClassVar[str | None] = None
    """The reason that its `result_warnings` have in the status."""

    def round_warnings(self, _job: FederatedJob, _record: RoundRecord, /) -> Iterable[tuple[str, str]]:
        """Return the reason and the message of each warning about a round.

        The status keeps one warning for each reason: the first.
        """
        return ()

    def result_warnings(self, _job: FederatedJob, _record: RoundRecord, _limit: int, /) -> Iterable[JobWarning]:
        """Return a limited number of warnings about a round's results. They replace those of the round before."""
        return ()

    def attempt_failure(self, _job: FederatedJob, _failures: Sequence[FailedClient], /) -> tuple[Reason, str] | None:
        """Return the reason and the message with which an abandoned attempt fails the job; ``None`` allows a retry."""
        return None

    def shown_survey(self, _spec: FederatedJobSpec, survey: TableSurvey, /) -> TableSurvey:
        """Return a survey of its data sets with the wording for this job's status and report."""
        return survey

    def preparation_problem(self, _spec: FederatedJobSpec, _preparation: Preparation, /) -> str | None:
        """Return why the job cannot train on the data as the survey has prepared them."""
        return None

    def fit_warnings(self, _record: RoundRecord, /) -> Iterable[tuple[str, str]]:
        """Return the reason and the message of each warning about a round's ``fit`` and ``confounded``."""
        return ()


def table_status() -> WorkloadStatus:
    """Return the status rules for all surveyed jobs."""
    return part_of_tables("status", WorkloadStatus)


def status_rules_of(spec: FederatedJobSpec) -> WorkloadStatus:
    """Return the status rules of an accepted job's workload."""
    return part_of_job("status", WorkloadStatus, built_in_model_name(spec), spec.strategy.name)
