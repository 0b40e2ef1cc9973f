"""Describe a site's answers to its server for the audit log, and replace an answer that cannot be delivered.

The description is made from the very body that goes back, its *view*, so no route can answer without a line in the log.
No file is read.

A view is parsed JSON, whose kind shows in its keys. ``sum`` or ``party`` marks a participant of a secure sum,
``answers`` a step with results by client, and ``trainings`` the progress of a round.
"""

import json
from collections.abc import Mapping
from dataclasses import replace
from http import HTTPStatus
from typing import Any, Final

from pydantic import ValidationError
from starlette.routing import compile_path

from fedjob_agent._member.auditor import NO_JOB, asked_subject
from fedjob_client._policy.outgoing import OTHER, Outgoing, Proof, TaskKind, round_task
from fedjob_protocol._codes import routes
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.client_api import TaskState
from fedjob_protocol._messages.registration import MemberAnswer, MemberRequest
from fedjob_protocol._statistics.known import STATISTICS
from fedjob_protocol._statistics.screening import hides_rows, is_screened
from fedjob_protocol._steps.api import ClientAnswer
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.wire import MAX_MESSAGE

_TASKS: Final[Mapping[str, TaskKind]] = {
    routes.JOB_PATH: "join",
    routes.INFO_PATH: "status",
    routes.DISMISSAL_PATH: "status",
    routes.ROUND_PATH: "status",
    routes.STEP_PATH: "train",
    routes.ROSTER_PATH: "train",
    routes.REVEAL_PATH: "reveal",
}
_NOT_COPIED: Final = frozenset({"summary", "blank", "sums", "masked", "seed"})
"""Fields that are large or secret."""


_PATTERNS: Final = {compile_path(route)[0]: task for route, task in _TASKS.items()}


def described(
    request: MemberRequest, answer: MemberAnswer, job: ClientConfig | None, proofs: Mapping[str, Proof]
) -> Outgoing:
    """Return the description of any answer; ``proofs`` has the protection of a secure sum by the party's key."""
    view = _own_answer(_fields(answer.body))
    told = {name: "..." if name in _NOT_COPIED else value for name, value in view.items() if value is not None}
    about = replace(_task_of(request, view, job), told=told)
    if answer.status >= HTTPStatus.BAD_REQUEST:
        return _problem(about, request, view)
    has_no_figures = "sum" in view or view.keys() <= ClientAnswer.model_fields.keys()
    if view.get("reason") and has_no_figures:
        return about.failing(view["reason"], view.get("message") or "")
    if "sum" in view:
        return _of_party(about, view, proofs)
    if "trainings" in view:
        return replace(about, task="status")  # result and failure are messages of their own
    if about.task == "survey" and job is not None and is_screened(job.project, job.privacy):
        about = replace(
            about, refused=view.get("refusal"), privacy={"only": "the site's limits, and the joint verdict"}
        )
    elif about.task == "survey" and job is not None and job.privacy is not None:
        is_hidden = hides_rows(job.project, job.site_algorithm.name, job.privacy)
        rows = "whether there is any row" if is_hidden else "the number of rows"
        about = replace(about, privacy={"only": f"{rows}, and settings"})
    if about.task in ("survey", "evaluate"):
        about = replace(about, sent_bytes=len(answer.body.encode()))
    if view.get("reason"):
        return about.failing(view["reason"], view.get("message") or "")
    return about


def undelivered(answer: MemberAnswer, cause: str) -> MemberAnswer:
    """Return a short answer that says why another one cannot be delivered, in the form that the operator expects."""
    view = _fields(answer.body)
    failure = {"reason": Reason.TRANSFER_FAILED, "message": cause[:MAX_MESSAGE]}
    if clients := _answering_clients(view):
        step = {"purpose": view["purpose"], "round": view["round"], "state": TaskState.FAILED}
        return answer.model_copy(update={"body": json.dumps(step | {"answers": dict.fromkeys(clients, failure)})})
    if "sum" in view:
        return answer.model_copy(update={"body": json.dumps({"sum": view["sum"], **failure})})
    problem = Refusal(ErrorCode.UNAVAILABLE, f"{Reason.TRANSFER_FAILED}: {cause}").problem()
    return answer.model_copy(update={"status": problem.status, "body": problem.model_dump_json()})


def _answering_clients(view: Mapping[str, Any]) -> Any:
    """Return a mapping whose keys are the clients that a step's view answers for, plainly or in a secure sum."""
    if view.get("answers"):
        return view["answers"]
    party = view.get("party") or {}
    return party.get("ready", {}).get("examples")


def _fields(body: str) -> dict[str, Any]:
    """Parse a JSON object. Any other body counts as the detail of an error."""
    try:
        return {**json.loads(body)}
    except (ValueError, TypeError):
        return {"detail": body}


def _own_answer(view: dict[str, Any]) -> dict[str, Any]:
    """Return the answer of a member's one client, if a view has one."""
    if view.get("party"):
        return dict(view["party"])
    if not view.get("answers"):
        return view
    answer = next(iter(view["answers"].values()))
    channel = STATISTICS[view["purpose"]].answer_channel  # the name of this statistic's value
    value = answer.get("value")
    if value is None:
        return dict(answer)
    if channel in _NOT_COPIED:
        return {channel: value}
    return dict(value)


def _task_of(request: MemberRequest, view: Mapping[str, Any], job: ClientConfig | None) -> Outgoing:
    """Find the task and the round that an answer belongs to."""
    path, _, _ = request.path.partition("?")
    for pattern, route_task in _PATTERNS.items():
        matched = pattern.match(path)
        if matched is None:
            continue
        answered_step = view.get("sum") or view  # a party names the round in its secure sum
        step = _fields(request.body) if path.startswith(routes.STEP_PATH) else answered_step
        round_in_path = matched.groupdict().get("round_number", "")
        round_text = str(step.get("round", round_in_path))
        number = int(round_text) if round_text.isdecimal() else None
        task = route_task
        if route_task == "train":  # these routes also serve statistics, the initial model and other kinds of rounds
            if statistic := STATISTICS.get(str(step.get("purpose"))):
                return Outgoing(task=statistic.audit_task, round=number, purpose=statistic.purpose.value)
            if job is not None:
                task = "init" if number == 0 else round_task(job)
        return Outgoing(task=task, round=number)
    return OTHER


def _problem(about: Outgoing, request: MemberRequest, view: Mapping[str, Any]) -> Outgoing:
    """Describe an answer with an HTTP error as a refusal or as a failure."""
    code = view.get("code", ErrorCode.INTERNAL)
    detail = view.get("detail", "")
    about = replace(about, told=None)
    if about.task == "join":  # the line has to name the refused job, and not the current one
        try:
            about = replace(about, subject=asked_subject(ClientConfig.model_validate_json(request.body)))
        except ValidationError:
            about = replace(about, subject={"job": NO_JOB})
        if code == ErrorCode.BAD_REQUEST:
            return replace(about, refused=detail.removeprefix(f"{Reason.REFUSED_BY_SITE}: "))
    return replace(about, refused=detail) if code == ErrorCode.FORBIDDEN else about.failing(code, detail)


def _of_party(about: Outgoing, view: Mapping[str, Any], proofs: Mapping[str, Proof]) -> Outgoing:
    """Describe an answer within a secure sum. Only a masked value or a seed counts as data that is sent."""
    masked_base64 = view.get("masked") or ""
    seed_hex = view.get("seed") or ""
    masked_bytes = len(masked_base64.rstrip("=")) * 3 // 4
    seed_bytes = len(seed_hex) // 2
    size = masked_bytes + seed_bytes
    if size == 0:
        return replace(about, task="status")
    return replace(about, sent_bytes=size, privacy=proofs.get(view["ready"]["key"]))
