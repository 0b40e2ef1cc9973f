"""Put a study's warnings into the job's status, and fail it at an error that no further attempt would repair.

The operator asks `STATUS` after each committed round and each abandoned attempt. The algorithm knows sites only by
their index, so its messages have placeholders, which get the sites' names here.
"""

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Final

from typing_extensions import override

from fedjob_operator._api.resolve import project_of
from fedjob_operator._api.status import JobWarning
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import client_indices, site_name
from fedjob_operator._core.state.workload import WorkloadStatus
from fedjob_protocol._codes.reasons import RAISED, Reason
from fedjob_protocol._records.site_names import with_site_names
from fedjob_protocol.aggregator_api import FailedClient, RoundRecord
from fedjob_protocol.wire import MAX_MESSAGE
from fedjob_workloads._studies.schemas.result import all_warnings, study_result_in
from fedjob_workloads._tables.survey.warnings import SOME_SITE

STUDY_WARNING: Final = "Study"


class StudyStatus(WorkloadStatus):
    """The warnings and failures of a study. It needs all sites, and their rows would give the same error again."""

    has_permanent_errors = True
    warns_of_empty_clients = True
    result_warning_reason = STUDY_WARNING

    @override
    def result_warnings(self, job: FederatedJob, record: RoundRecord, limit: int, /) -> Iterator[JobWarning]:
        result = study_result_in(record.results)
        lines = all_warnings(result) if result else []
        if len(lines) > limit:
            omitted = len(lines) - limit + 1  # the last place goes to the line that counts them
            lines[limit - 1 :] = [f"and {omitted} more, which `fedjob report` shows"]
        for line in lines[:limit]:
            yield JobWarning(reason=STUDY_WARNING, round=record.round, message=_with_names(job, line))

    @override
    def attempt_failure(self, job: FederatedJob, failures: Sequence[FailedClient], /) -> tuple[Reason, str] | None:
        from fedjob_protocol._privacy.masks import MasksError  # noqa: PLC0415 - a report needs no cryptography

        for failure in failures:
            # If the masks of secure aggregation do not cancel, the study is not at fault. The engine handles that.
            is_masks_error = str(MasksError()) in failure.message
            if failure.reason == Reason.STRATEGY_FAILED and not is_masks_error:
                return Reason.STRATEGY_FAILED, _with_names(job, failure.message)
            if failure.reason in RAISED:  # the client's code has raised an exception
                if project_of(job.spec):  # the error may describe a few rows, so it must not say where they are
                    return Reason.DATA_ERROR, f"{SOME_SITE}: {failure.message}"[:MAX_MESSAGE]
                return Reason.DATA_ERROR, _site_message(job, failure)
            if failure.reason == Reason.REFUSED_BY_SITE:
                return Reason.REFUSED_BY_SITE, _site_message(job, failure)
        return None


STATUS: Final = StudyStatus()


def _site_message(job: FederatedJob, failure: FailedClient) -> str:
    return _with_names(job, f"{_name_of(job, failure.client)}: {failure.message}")


def _with_names(job: FederatedJob, text: str) -> str:
    return with_site_names(text, partial(_name_of, job))[:MAX_MESSAGE]


def _name_of(job: FederatedJob, client: int) -> str:
    """Return the name of a site, also for an index that no site has.

    A message may quote a value from a table that happens to look like a placeholder, such as ``<site 99>``.
    """
    if client in client_indices(job.status.layout):
        return site_name(job, client)
    return f"client {client}"
