"""A study's warnings in the status, and the errors that no further attempt would repair."""

from collections.abc import Sequence
from functools import partial
from typing import Final

from fedjob_operator._api.status import JobWarning
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import client_indices, site_name
from fedjob_protocol._codes.reasons import RAISED, Reason
from fedjob_protocol._privacy.masks import MasksError
from fedjob_protocol._schemas.study_result import StudyResult, with_site_names
from fedjob_protocol.aggregator_api import FailedClient, RoundRecord
from fedjob_protocol.wire import MAX_MESSAGE

STUDY_WARNING: Final = "Study"


def study_warnings(job: FederatedJob, record: RoundRecord, room: int) -> list[JobWarning]:
    """Return the warnings of a study's last round, at most ``room``."""
    lines = [line for result in record.results or () if isinstance(result, StudyResult) for line in result.warnings]
    if len(lines) > room:
        lines[room - 1 :] = [f"and {len(lines) - room + 1} more, which `fedjob report` shows"]
    return [JobWarning(reason=STUDY_WARNING, round=record.round, message=_named(job, line)) for line in lines[:room]]


def study_failure(job: FederatedJob, failures: Sequence[FailedClient]) -> tuple[Reason, str] | None:
    """Return why an attempt fails the job. A study needs all sites, and their rows would give the same error again."""
    for failure in failures:
        if failure.reason == Reason.STRATEGY_FAILED and str(MasksError()) not in failure.message:
            return Reason.STRATEGY_FAILED, _named(job, failure.message)
        if failure.reason in {*RAISED, Reason.REFUSED_BY_SITE}:
            reason = Reason.DATA_ERROR if failure.reason in RAISED else Reason.REFUSED_BY_SITE
            return reason, _named(job, f"{_name(job, failure.client)}: {failure.message}")
    return None


def _named(job: FederatedJob, text: str) -> str:
    return with_site_names(text, partial(_name, job))[:MAX_MESSAGE]


def _name(job: FederatedJob, client: int) -> str:
    """Take any number, since a cell or a site's message may look like the mark of a site."""
    return site_name(job, client) if client in client_indices(job.status.layout) else f"client {client}"
