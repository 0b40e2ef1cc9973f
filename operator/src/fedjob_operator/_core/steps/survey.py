"""Survey the clients' tables before round 0 opens.

The status names the clients to ask. Their answers are in memory only: after a crash they are asked again.
The pooled result becomes durable with round 0, and the status has its digest before any call carries it.
"""

from collections.abc import Sequence
from dataclasses import replace
from hashlib import sha256
from typing import Final

from fedjob_operator._api.examples import survey_facts
from fedjob_operator._api.resolve import (
    algorithm_title,
    client_privacy,
    has_on_demand_pods,
    is_surveyed,
    min_clients,
    study_parameters,
    traits,
)
from fedjob_operator._api.status import CurrentRound, SurveyStatus
from fedjob_operator._api.types import OnQuorumLoss
from fedjob_operator._core.diagnostics.member_advice import with_member_advice
from fedjob_operator._core.diagnostics.regression import excess_parameters
from fedjob_operator._core.diagnostics.transfers import with_remedy
from fedjob_operator._core.scheduling.on_demand_pods import skipped_clients
from fedjob_operator._core.state.clients import has_external, site_name
from fedjob_operator._core.state.conditions import departed_members, failed, missing_clients, progressing
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.observed import after
from fedjob_operator._core.steps.collector import Collected, Collector
from fedjob_operator._core.steps.hosts import by_pod
from fedjob_operator._core.steps.secure_sums import Refused
from fedjob_operator._core.steps.secure_totals import described
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import PERMANENT, Reason
from fedjob_protocol._codes.routes import MAX_JSON_BODY_BYTES
from fedjob_protocol._messages.registration import MAX_REQUEST_CHARACTERS
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._statistics.interface import Inquiry, QuestionT, ResultT, Statistic, SurveyCheck, with_findings
from fedjob_protocol._statistics.known import STATISTICS
from fedjob_protocol._statistics.survey import PooledSurvey, Survey
from fedjob_protocol._survey.mismatches import Findings
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import Question, TableSurvey
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_protocol.wire import Message
from fedjob_workloads._studies.inputs.statistics import InputSurvey

MAX_SURVEY_BYTES: Final = MAX_JSON_BODY_BYTES // 2
MAX_MEMBER_BYTES: Final = MAX_REQUEST_CHARACTERS - 4096
MAX_EXCHANGES: Final = 32
MAX_SHOWN: Final = 40
"""Notes, and warnings, in the status."""
_OWN_REASONS: Final = PERMANENT | {Reason.TRANSFER_FAILED}
"""Reasons of a client that become the job's."""


def intended_survey(context: Context) -> SurveyStatus | None:
    """Return the survey of a job that starts now; ``None`` if its clients have no tables."""
    spec, pods = context.spec, context.pods
    clients, has_tables = pods.ready, any(_has_table(context, index) for index in pods.ready)
    if has_on_demand_pods(spec):  # only one has a pod yet
        clients = frozenset(pods.wanted) - pods.lost
        has_tables |= any(is_surveyed(spec, group) for group in spec.client_groups if group.replicas)
    return SurveyStatus(clients=tuple(sorted(clients))) if has_tables else None


def conduct(context: Context, current: CurrentRound) -> Step | None:
    """Return the next step of the survey; ``None`` if there is none, or once the status has its result."""
    status, intent = context.status, context.status.survey
    if intent is None:
        return None
    if failure := _failure(context, intent):
        return failed(context, status, *failure)
    outcome = _checked_survey(context, current, intent)
    if isinstance(outcome, Step):
        return outcome
    survey, preparation = outcome
    text = survey.model_dump_json(by_alias=True, exclude={"provenance"}).encode()
    shown = {"notes": _first(survey.notes), "warnings": _first(survey.warnings), **survey_facts(survey.sites)}
    result = intent.model_copy(update={"digest": f"sha256:{sha256(text).hexdigest()}", **shown})
    status = status.model_copy(update={"survey": result})
    if preparation is None:
        return failed(context, status, Reason.TABLE_MISMATCH, shortened(survey.errors, 4, ". "))
    if excess := excess_parameters(context.spec, preparation):
        return failed(context, status, Reason.TABLE_MISMATCH, excess)
    if len(text) > MAX_SURVEY_BYTES:
        message = f"the summaries have {len(text)} bytes, more than {MAX_SURVEY_BYTES}; use fewer columns or clients"
        return failed(context, status, Reason.TABLE_MISMATCH, message)
    return _too_large(context, preparation) or (None if result == intent else Step(status=status))


def pooled(context: Context) -> tuple[TableSurvey | None, Preparation | None]:
    """Return the result of the survey, once all its clients have answered."""
    intent, current = context.status.survey, context.status.current_round
    if intent is None:
        return None, None
    outcome = _checked_survey(context, current or CurrentRound(number=0), intent)
    assert not isinstance(outcome, Step)
    return outcome


def _checked_survey(context: Context, current: CurrentRound, intent: SurveyStatus) -> Step | PooledSurvey:
    """Return the survey with the warnings of the checks that follow it, or the next step towards that."""
    spec, privacy = context.spec, client_privacy(context.spec)
    algorithm = Survey(
        model=spec.model.name if any(group.trainer is None for group in spec.client_groups) else None,
        site_names={index: site_name(context.job, index) for index in intent.clients},
        has_noise=privacy is not None and privacy.differential is not None,
    )
    outcome = _inquire(context, current, intent, algorithm, Question())
    if isinstance(outcome, Step):
        return outcome
    survey, preparation = outcome
    input_survey = InputSurvey(study=study_parameters(spec), site_names=algorithm.site_names)
    waiting = [*(STATISTICS | {input_survey.purpose: input_survey}).values()]
    while waiting:
        check = waiting.pop(0)
        if isinstance(check, SurveyCheck) and preparation and (question := check.question_after(survey, preparation)):
            if (findings := _omitted(context, intent, check, question)) is None:
                if isinstance(checked := _inquire(context, current, intent, check, question), Step):
                    return checked
                findings = checked
            survey = with_findings(survey, check.purpose, findings)
            waiting += check.further_checks(findings)
    if absent := sorted(set(context.pods.wanted) - set(intent.clients)):
        warning = f"{_named(context, absent)}: absent during the survey, so in no pooled figure and not compared"
        survey = survey.model_copy(update={"warnings": (warning, *survey.warnings)})
    return with_member_advice(spec, survey), None if survey.errors else preparation


def _omitted(
    context: Context, intent: SurveyStatus, check: SurveyCheck[QuestionT], question: QuestionT
) -> Findings | None:
    """Return the warning about a check that the job has to go on without."""
    is_masked = check.is_masked(client_privacy(context.spec))
    collector = Collector(context, check, Inquiry(question=question, is_masked=is_masked))
    if not collector.intend() and collector.collect(intent.clients).is_revealed:
        return None
    gone = sorted(set(intent.clients) - _present(context))
    if older := _without_step(context, intent.clients, check.purpose):
        warning = f"{_named(context, older)}: too old for {check.title}, so {check.omission}; upgrade them"
    elif gone and len(intent.clients) - len(gone) >= min_clients(context.spec):
        warning = f"{_named(context, gone)}: left before {check.title}, so {check.omission}"
    elif _too_large(context, question):
        warning = f"the columns have too many values for {check.title}, so {check.omission}"
    else:
        return None
    return Findings(warnings=[warning])


def _present(context: Context) -> set[int]:
    return set(context.pods.wanted) - context.pods.lost - departed_members(context)


def _inquire(
    context: Context,
    current: CurrentRound,
    intent: SurveyStatus,
    statistic: Statistic[QuestionT, ResultT],
    first: QuestionT,
) -> Step | ResultT:
    """Return the result of a statistic that needs all surveyed clients, or the next step towards it."""
    state: Inquiry[QuestionT, ResultT] = Inquiry(
        question=first, is_masked=statistic.is_masked(client_privacy(context.spec))
    )
    for _ in range(MAX_EXCHANGES):
        collector = Collector(context, statistic, state)
        if step := collector.intend():
            # After a crash, the survey's seal is only at the parties, which would refuse a sum without one of them.
            if context.status.secure_sum and (away := sorted(set(intent.clients) - context.pods.ready)):
                return _ask(context, current, intent, Collected(pending=away, is_sealed=True))
            return step
        collected = collector.collect(intent.clients)
        for index, failure in collected.failures.items():
            reason = Reason(failure.reason) if failure.reason in _OWN_REASONS else Reason.DATA_ERROR
            return _failed_at_site(context, reason, f"{site_name(context.job, index)}: {failure.message}")
        if collected.pending:
            step = _too_large(context, state.question) or _ask(context, current, intent, collected)
            return replace(step, unanswered=frozenset(collected.pending))
        try:
            outcome = collector.update(collected)
        except AlgorithmError as error:
            return failed(context, context.status, Reason.TABLE_MISMATCH, str(error))
        if isinstance(outcome, Refused):
            return _failed_at_site(context, outcome.reason, f"{statistic.title}: {described(context, outcome)}")
        if isinstance(outcome, Step):
            return outcome
        if outcome.result is not None:
            return outcome.result
        state = outcome
    message = f"the answers to {statistic.title} keep changing; list columns with rare values in data.parameters.ignore"
    return failed(context, context.status, Reason.TABLE_MISMATCH, message)


def _failed_at_site(context: Context, reason: Reason, message: str) -> Step:
    return failed(
        context, context.status, reason, with_remedy(message) if reason is Reason.TRANSFER_FAILED else message
    )


def _without_step(context: Context, clients: Sequence[int], purpose: Purpose) -> list[int]:
    pods, infos = by_pod(context, clients), context.seen.infos
    return [index for pod, share in pods if purpose not in (infos[pod.incarnation].steps or ()) for index in share]


def _has_table(context: Context, index: int) -> bool:
    return context.seen.infos[context.pods.clients[index].incarnation].has_table


def _named(context: Context, clients: Sequence[int]) -> str:
    return shortened([site_name(context.job, index) for index in clients], 5)


def recorded_survey(survey: TableSurvey) -> SurveyStatus:
    """Return the status of a survey in the round log."""
    digest = f"sha256:{sha256(survey.model_dump_json(by_alias=True).encode()).hexdigest()}"
    clients = tuple(site.client for site in survey.sites)
    notes, warnings = _first(survey.notes), _first(survey.warnings)
    return SurveyStatus(clients=clients, digest=digest, notes=notes, warnings=warnings, **survey_facts(survey.sites))


def _first(lines: tuple[str, ...]) -> tuple[str, ...]:
    return lines if len(lines) <= MAX_SHOWN else (*lines[: MAX_SHOWN - 1], "there are more; see `fedjob report`")


def _failure(context: Context, intent: SurveyStatus) -> tuple[Reason, str] | None:
    if not intent.clients or not all(index < sum(at.count for at in context.status.layout) for index in intent.clients):
        return Reason.INVALID_SPEC, "status.survey.clients does not name clients of this job"
    if others := [index for index in intent.clients if index in context.pods.ready and not _has_table(context, index)]:
        message = "its data set is not table, unlike that of the others; a member names it in its policy"
        return Reason.TABLE_MISMATCH, f"{_named(context, others)}: {message}"
    return None


def _too_large(context: Context, message: Message) -> Step | None:
    size = len(message.model_dump_json(by_alias=True).encode())
    if size <= MAX_MEMBER_BYTES or all(pod.relay is None for pod in context.pods.clients.values()):
        return None
    found = f"the columns and their values take {size} bytes, a member accepts {MAX_MEMBER_BYTES}"
    return failed(context, context.status, Reason.TABLE_MISMATCH, f"{found}; list some in data.parameters.ignore")


def _ask(context: Context, current: CurrentRound, intent: SurveyStatus, collected: Collected) -> Step:
    """Ask the clients that have not answered; go on without those that are lost or late, if enough are left."""
    pods, policy, status = context.pods, context.spec.round_policy, context.status
    pending, actions = collected.pending, collected.calls
    deadline = after(current.started_at or context.now, policy.deadline_seconds)
    is_late, present = context.now >= deadline, _present(context)
    # After a pause of the operator the deadline may have passed, so a ready client is late only once a call has failed.
    answering = {action.pod.index for action in actions if action.key not in context.seen.failures}
    asked = {index for index in pending if index in pods.ready and pods.clients[index].index in answering}
    late, message = frozenset(pending if is_late else ()) - asked, "surveying the tables"
    if has_on_demand_pods(context.spec):  # each turn has a limit of its own
        late, is_late = skipped_clients(context), True
        message += f"; {len(intent.clients) - len(pending)} of {len(intent.clients)} clients have answered"
    gone = [index for index in pending if index not in present or index in late]
    if not gone:
        status = progressing(context, status, Reason.ROUND_IN_PROGRESS, message)
        return Step(status=status, actions=actions, wake_at=None if is_late else deadline)
    left = tuple(sorted({*intent.clients, *(() if is_late else pods.ready)} - set(gone)))
    is_sealed = collected.is_sealed or (status.secure_sum and status.secure_sum.purpose is not Survey.purpose)
    if len(left) >= min_clients(context.spec) and not is_sealed:
        return Step(status=status.model_copy(update={"survey": intent.model_copy(update={"clients": left})}))
    remedy = "a lower spec.minClients would let it go on"
    remedy = f"{algorithm_title(context.spec)} needs all sites" if traits(context.spec).needs_all_sites else remedy
    remedy = "" if has_external(context.job) else remedy  # every message of a job that waits for members has one
    parts = (f"the survey waits for {_named(context, gone)}", missing_clients(context), remedy)
    message = "; ".join(filter(None, parts))
    if policy.on_quorum_loss is OnQuorumLoss.FAIL and pods.displaced.isdisjoint(gone):
        return failed(context, status, Reason.QUORUM_LOST, message)
    return Step(status=progressing(context, status, Reason.WAITING_FOR_CLIENTS, message, holds=False), actions=actions)
