"""Survey the clients' tables before round 0 opens.

The status names the clients to ask. Their answers are in memory only: after a crash they are asked again.
The pooled result becomes durable with round 0, and the status has its digest before any call carries it.
"""

from collections.abc import Mapping, Sequence
from hashlib import sha256
from typing import Final

from fedjob_operator.api.resolve import client_privacy, has_on_demand_pods, min_clients, traits
from fedjob_operator.api.spec import FederatedJobSpec
from fedjob_operator.api.status import CurrentRound, SurveyStatus
from fedjob_operator.api.types import OnQuorumLoss
from fedjob_operator.core._transfers import with_remedy
from fedjob_operator.core.actions import AskParty, AskSummary
from fedjob_operator.core.clients import has_external, site_name
from fedjob_operator.core.conditions import departed_members, failed, missing_clients, progressing
from fedjob_operator.core.context import Context, Step
from fedjob_operator.core.hosts import surveys
from fedjob_operator.core.observed import PodView, after
from fedjob_operator.core.secure_sums import Refused, sealed_clients
from fedjob_operator.core.secure_totals import Inputs, described, inputs, total
from fedjob_protocol.client_api import SurveyTask, SurveyView
from fedjob_protocol.errors import shortened
from fedjob_protocol.privacy.party_api import SecureSurveyTask
from fedjob_protocol.privacy.secure_api import Purpose
from fedjob_protocol.reasons import PERMANENT, Reason
from fedjob_protocol.registration import MAX_REQUEST_CHARACTERS
from fedjob_protocol.routes import MAX_JSON_BODY_BYTES
from fedjob_protocol.tables.mismatches import other_designs
from fedjob_protocol.tables.pooling import next_question, pool
from fedjob_protocol.tables.preparation import Preparation
from fedjob_protocol.tables.summary import Basis, Question, SurveyedSite, TableSurvey
from fedjob_protocol.tables.totals import pool_totals, survey_layout, without_figures
from fedjob_protocol.wire import Message

MAX_SURVEY_BYTES: Final = MAX_JSON_BODY_BYTES // 2
MAX_MEMBER_BYTES: Final = MAX_REQUEST_CHARACTERS - 4096
MAX_SHOWN: Final = 40
"""Notes, and warnings, in the status."""
_OWN_REASONS: Final = PERMANENT | {Reason.TRANSFER_FAILED}
"""Reasons of a client that become the job's."""


def intended_survey(context: Context) -> SurveyStatus | None:
    """Return the survey of a job that starts now; ``None`` if its clients have no tables."""
    ready = tuple(sorted(context.pods.ready))
    return SurveyStatus(clients=ready) if any(_has_table(context, index) for index in ready) else None


def conduct(context: Context, current: CurrentRound) -> Step | None:
    """Return the next step of the survey; ``None`` if there is none, or once the status has its result."""
    status, intent = context.status, context.status.survey
    if intent is None:
        return None
    if has_on_demand_pods(context.spec):
        return failed(context, status, Reason.INVALID_SPEC, "a survey of tables needs spec.clientPods: PerJob")
    views = _views(context, intent.clients)
    if failure := _failure(context, intent, views):
        return _failed_at_site(context, *failure)
    is_totalled = _basis(context.spec) is Basis.TOTALS
    if asking := _add_up(context, current, intent) if is_totalled else _collect(context, current, intent, views):
        return asking
    survey, preparation = pooled(context)
    assert survey is not None
    text = survey.model_dump_json(by_alias=True).encode()
    shown = {"notes": _first(survey.notes), "warnings": _first(survey.warnings)}
    result = intent.model_copy(update={"digest": f"sha256:{sha256(text).hexdigest()}", **shown})
    status = status.model_copy(update={"survey": result})
    if preparation is None:
        return failed(context, status, Reason.TABLE_MISMATCH, shortened(survey.errors, 4, ". "))
    if len(text) > MAX_SURVEY_BYTES:
        message = f"the summaries have {len(text)} bytes, more than {MAX_SURVEY_BYTES}; use fewer columns or clients"
        return failed(context, status, Reason.TABLE_MISMATCH, message)
    return _too_large(context, preparation) or (None if result == intent else Step(status=status))


def _collect(
    context: Context, current: CurrentRound, intent: SurveyStatus, views: Mapping[int, SurveyView]
) -> Step | None:
    """Return the step that asks for the sites' own summaries; ``None`` once all have answered the last question."""
    pending = [index for index in intent.clients if index not in views]
    question = Question() if pending else next_question(_sites(context, views))
    if not (pending := pending or [index for index, view in views.items() if view.question != question]):
        return None
    calls = surveys(context, pending, SurveyTask(job_uid=context.job.training_uid, question=question))
    return _too_large(context, question) or _ask(context, current, intent, pending, calls)


def _add_up(context: Context, current: CurrentRound, intent: SurveyStatus) -> Step | None:
    """Return the next step of the secure sum of the summaries; ``None`` once its total is known."""
    status, found = context.status, _inputs(context, intent)
    if isinstance(found, Step):
        return found
    for refused in found.refusals:
        reason = refused.reason if refused.reason in _OWN_REASONS else Reason.DATA_ERROR
        return _failed_at_site(context, reason, f"{_named(context, refused.clients)}: {refused.message}")
    if found.pending:
        return _ask(context, current, intent, list(found.pending), found.calls)
    blanks = {view.ready.party: view.blank for view in found.views if view.ready}
    if any(blank is None or blank != found.views[0].blank for blank in blanks.values()):
        sites = _sites(context, {index: SurveyView(question=Question(), summary=at) for index, at in blanks.items()})
        message = next(other_designs(sites), "the sites read the columns of privacy.columns differently")
        return failed(context, status, Reason.TABLE_MISMATCH, message)
    outcome = _total(context, found)
    if isinstance(outcome, Refused):
        return _failed_at_site(context, outcome.reason, f"the survey: {described(context, outcome)}")
    return outcome if isinstance(outcome, Step) else None


def _failed_at_site(context: Context, reason: Reason, message: str) -> Step:
    return failed(
        context, context.status, reason, with_remedy(message) if reason is Reason.TRANSFER_FAILED else message
    )


def _basis(spec: FederatedJobSpec) -> Basis | None:
    privacy = client_privacy(spec)
    return None if privacy is None else Basis.MANIFEST if privacy.differential else Basis.TOTALS


def _inputs(context: Context, intent: SurveyStatus) -> Inputs | Step:
    def task(_pod: PodView, clients: tuple[int, ...], attempt: int) -> SecureSurveyTask:
        return SecureSurveyTask(job_uid=context.job.training_uid, clients=clients, attempt=attempt)

    return inputs(context, Purpose.SURVEY, 0, intent.clients, task)


def _total(context: Context, found: Inputs) -> Step | Refused | Mapping[str, int]:
    blank = found.views[0].blank if found.views else None
    return total(context, found, survey_layout(blank) if blank else ())


def _pool(context: Context, intent: SurveyStatus, model: str | None) -> tuple[TableSurvey, Preparation | None]:
    basis = _basis(context.spec)
    if basis is not Basis.TOTALS:
        survey, preparation = pool(_sites(context, _views(context, intent.clients)), model)
        return (without_figures(survey) if basis else survey), preparation
    found = _inputs(context, intent)
    assert isinstance(found, Inputs)
    totals, blank = _total(context, found), found.views[0].blank
    assert isinstance(totals, Mapping)
    assert blank is not None
    return pool_totals(blank, totals, model)


def pooled(context: Context) -> tuple[TableSurvey | None, Preparation | None]:
    """Return the result of the survey, once all its clients have answered."""
    intent, spec = context.status.survey, context.spec
    if intent is None:
        return None, None
    model = spec.model.name if any(group.trainer is None for group in spec.client_groups) else None
    survey, preparation = _pool(context, intent, model)
    if absent := sorted(set(context.pods.wanted) - set(intent.clients)):
        warning = f"{_named(context, absent)}: absent during the survey, so in no pooled figure and not compared"
        survey = survey.model_copy(update={"warnings": (warning, *survey.warnings)})
    return survey, preparation


def _has_table(context: Context, index: int) -> bool:
    return context.seen.infos[context.pods.clients[index].incarnation].has_table


def _views(context: Context, clients: Sequence[int]) -> dict[int, SurveyView]:
    pods = ((index, context.pods.clients[index]) for index in clients if index in context.pods.ready)
    own, hosted = context.seen.summaries, context.seen.host_summaries
    views = ((index, own.get(pod.incarnation) or hosted.get(pod.incarnation, {}).get(index)) for index, pod in pods)
    return {index: view for index, view in views if view}


def _sites(context: Context, views: Mapping[int, SurveyView]) -> list[SurveyedSite]:
    names = {index: site_name(context.job, index) for index in views}
    if len(set(names.values())) < len(names):
        names = {index: f"{name} ({index})" for index, name in names.items()}
    return [
        SurveyedSite(client=index, name=names[index], summary=view.summary)
        for index, view in views.items()
        if view.summary
    ]


def _named(context: Context, clients: Sequence[int]) -> str:
    return shortened([site_name(context.job, index) for index in clients], 5)


def recorded_survey(survey: TableSurvey) -> SurveyStatus:
    """Return the status of a survey in the round log."""
    digest = f"sha256:{sha256(survey.model_dump_json(by_alias=True).encode()).hexdigest()}"
    clients = tuple(site.client for site in survey.sites)
    return SurveyStatus(clients=clients, digest=digest, notes=_first(survey.notes), warnings=_first(survey.warnings))


def _first(lines: tuple[str, ...]) -> tuple[str, ...]:
    return lines if len(lines) <= MAX_SHOWN else (*lines[: MAX_SHOWN - 1], "there are more; see `fedjob report`")


def _failure(context: Context, intent: SurveyStatus, views: Mapping[int, SurveyView]) -> tuple[Reason, str] | None:
    if not intent.clients or not all(index < sum(at.count for at in context.status.layout) for index in intent.clients):
        return Reason.INVALID_SPEC, "status.survey.clients does not name clients of this job"
    if others := [index for index in intent.clients if index in context.pods.ready and not _has_table(context, index)]:
        message = "its data set is not table, unlike that of the others; a member names it in its policy"
        return Reason.TABLE_MISMATCH, f"{_named(context, others)}: {message}"
    for index, view in views.items():
        if view.summary is None:
            reason = Reason(view.reason) if view.reason in _OWN_REASONS else Reason.DATA_ERROR
            return reason, f"{site_name(context.job, index)}: {view.message}"
    return None


def _too_large(context: Context, message: Message) -> Step | None:
    size = len(message.model_dump_json(by_alias=True).encode())
    if size <= MAX_MEMBER_BYTES or all(pod.relay is None for pod in context.pods.clients.values()):
        return None
    found = f"the columns and their values take {size} bytes, a member accepts {MAX_MEMBER_BYTES}"
    return failed(context, context.status, Reason.TABLE_MISMATCH, f"{found}; list some in data.parameters.ignore")


def _ask(
    context: Context,
    current: CurrentRound,
    intent: SurveyStatus,
    pending: list[int],
    actions: Sequence[AskSummary | AskParty],
) -> Step:
    """Ask the clients that have not answered; go on without those that are lost or late, if enough are left."""
    pods, policy, status = context.pods, context.spec.round_policy, context.status
    deadline = after(current.started_at or context.now, policy.deadline_seconds)
    is_late, present = context.now >= deadline, set(pods.wanted) - pods.lost - departed_members(context)
    # After a pause of the operator the deadline may have passed, so a ready client is late only once a call has failed.
    answering = {action.pod.index for action in actions if action.key not in context.seen.failures}
    asked = {index for index in pending if index in pods.ready and pods.clients[index].index in answering}
    gone = [index for index in pending if index not in present or (is_late and index not in asked)]
    if not gone:
        status = progressing(context, status, Reason.ROUND_IN_PROGRESS, "surveying the tables")
        return Step(status=status, actions=tuple(actions), wake_at=None if is_late else deadline)
    left = tuple(sorted({*intent.clients, *(() if is_late else pods.ready)} - set(gone)))
    if len(left) >= min_clients(context.spec) and sealed_clients(status, Purpose.SURVEY, 0) is None:
        return Step(status=status.model_copy(update={"survey": intent.model_copy(update={"clients": left})}))
    remedy = "a lower spec.minClients would let it go on"
    remedy = f"{context.spec.strategy.name} needs all sites" if traits(context.spec).needs_all_sites else remedy
    remedy = "" if has_external(context.job) else remedy  # every message of a job that waits for members has one
    parts = (f"the survey waits for {_named(context, gone)}", missing_clients(context), remedy)
    message = "; ".join(filter(None, parts))
    if policy.on_quorum_loss is OnQuorumLoss.FAIL:
        return failed(context, status, Reason.QUORUM_LOST, message)
    return Step(
        status=progressing(context, status, Reason.WAITING_FOR_CLIENTS, message, holds=False), actions=tuple(actions)
    )
