"""Let a project's sites judge its list of analyses, without running any.

Each entry is a request of its own. Those of one *trial* share an id, under which the sites keep a copy of the project's
history. So each is judged after those before it, and the real history stays as it is.
"""

import secrets
from collections.abc import Iterator
from functools import partial
from typing import Final

from fedjob._errors import DataError, JobFailedError, UsageError
from fedjob._federation.projects import ProjectAccess
from fedjob._federation.request_waiting import RequestWaiter
from fedjob._observer import warn
from fedjob._tables import RequestDraft, table_commands
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation.project_api import ProjectView, RequestState
from fedjob_protocol._federation.projects import FOR_COMPLETE
from fedjob_protocol._privacy.settings import MIN_PARTIES

_VERDICTS: Final[dict[str, str]] = {
    Reason.TRIAL_PASSED: "Passes",
    Reason.REFUSED_BY_PROJECT: "Refused",
    Reason.REFUSED_BY_SITE: "Refused",
}


def verdicts(access: ProjectAccess, view: ProjectView, waiter: RequestWaiter) -> Iterator[dict[str, str]]:
    """Yield a row for each listed analysis; raise `FedjobError` if the sites cannot be asked."""
    project = view.project
    if len(project.sites) < MIN_PARTIES:
        raise UsageError(f"with fewer than {MIN_PARTIES} sites, each judges alone; ask its steward what `show` says")
    trial = secrets.token_hex(16)
    for name, draft in _drafts(access, view):
        if isinstance(draft, str):
            yield {"name": name, "verdict": "Untried", "message": draft}
            continue
        submission = access.signed(project, draft.analysis, draft.subject, None, trial)
        end = waiter.ended(waiter.retrying(partial(access.submit, project.name, submission))).failure
        assert end is not None  # a trial has no results
        yield {"name": name, "verdict": _VERDICTS.get(end.reason, "Untried"), "message": end.message}


def judge_before_first_analysis(access: ProjectAccess, view: ProjectView, waiter: RequestWaiter) -> None:
    """Judge each revision's list once. Raise `JobFailedError` for a refusal whose remedy an analysis would rule out."""
    project = view.project
    if len(project.sites) < MIN_PARTIES or len(project.analyses) < 2:
        return
    requests = waiter.retrying(partial(access.requests, project.name, with_trials=True))
    if any(request.state is RequestState.COMPLETE for request in requests):
        return
    tried = sum(request.trial_of == project.digest and request.failure is not None for request in requests)
    if tried >= sum(not isinstance(draft, str) for _, draft in _drafts(access, view)):
        return
    refused = [row for row in verdicts(access, view, waiter) if row["verdict"] == "Refused"]
    lines = [f"the sites would refuse {row['name']!r}: {row['message']}" for row in refused]
    if any(FOR_COMPLETE in line for line in lines):
        problem = f"nothing was analysed, since the sample of {project.name} cannot change after that"
        message = "\n".join([f"{problem}; amend it, or call fit again to go on without these:", *lines])
        raise JobFailedError(message, reason=Reason.REFUSED_BY_PROJECT)
    for line in lines:
        warn(line)


def _drafts(access: ProjectAccess, view: ProjectView) -> Iterator[tuple[str, RequestDraft | str]]:
    """Yield each entry's name with its draft, or with why it has none."""
    for entry in view.project.analyses:
        arguments = {"formula": None, "name": entry.name, "exception": None}
        try:
            yield entry.name, table_commands().draft_request(access.federation, view, arguments)
        except (UsageError, DataError) as error:
            yield entry.name, error.message
