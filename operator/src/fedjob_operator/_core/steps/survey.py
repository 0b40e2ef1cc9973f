"""Survey the clients' tables before round 0 opens.

Each client sends a summary of its columns. The pooled summaries give the preparation, which says how all sites encode
and scale their columns, and the warnings or errors about tables that do not fit together. Checks may follow, each with
a further question, such as the comparison of sites. In a project, the sites first screen the analysis for small groups.

The decision calls `conduct` in each pass until round 0 is committed. ``status.survey``, the intent, names the clients
to ask. Their answers are in memory only: after a crash they are asked again. The pooled result becomes durable with
round 0, and the status has its digest before any call carries it.

A member is a client that a site runs itself. Under secure aggregation each question has a secure sum, and once that is
sealed, no client can be left out of it.
"""

from collections.abc import Sequence
from dataclasses import replace
from hashlib import sha256
from typing import Any, Final

from fedjob_operator._api.examples import survey_facts
from fedjob_operator._api.resolve import (
    algorithm_title,
    client_privacy,
    has_on_demand_pods,
    is_surveyed,
    min_clients,
    project_of,
    traits,
)
from fedjob_operator._api.spec import built_in_model_name
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._api.status_sites import SurveyStatus
from fedjob_operator._api.types import OnQuorumLoss
from fedjob_operator._core.diagnostics.transfers import with_remedy
from fedjob_operator._core.scheduling.on_demand_pods import skipped_clients
from fedjob_operator._core.state.clients import client_indices, has_external, site_name
from fedjob_operator._core.state.conditions import departed_members, failed, missing_clients, progressing
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.observed import after
from fedjob_operator._core.state.workload import table_status
from fedjob_operator._core.steps.collector import Collected, Collector
from fedjob_operator._core.steps.secure_sums import Refused
from fedjob_operator._core.steps.secure_totals import described
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import PERMANENT, Reason
from fedjob_protocol._codes.routes import MAX_JSON_BODY_BYTES
from fedjob_protocol._messages.registration import MAX_REQUEST_CHARACTERS
from fedjob_protocol._messages.screening_api import AskedCounts, Transcript
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._registry.workloads import part_of_tables
from fedjob_protocol._statistics.interface import (
    Findings,
    Inquiry,
    PooledSurvey,
    QuestionT,
    ResultT,
    Statistic,
    SurveyCheck,
    with_findings,
)
from fedjob_protocol._statistics.known import survey_checks
from fedjob_protocol._statistics.screening import COUNTING_STATISTICS, Screening, is_screened
from fedjob_protocol._statistics.workload import WorkloadStatistics
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import Question, TableSurvey
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_protocol.wire import Message

MAX_SURVEY_BYTES: Final = MAX_JSON_BODY_BYTES // 2
MAX_MEMBER_BYTES: Final = MAX_REQUEST_CHARACTERS - 4096
"""Largest question or preparation for a member, which leaves room for the rest of the request."""
MAX_EXCHANGES: Final = 32
"""Most questions that one statistic may ask in a row."""
MAX_SHOWN: Final = 40
"""Maximum number of notes, and of warnings, in the status."""
_ADOPTED_REASONS: Final = PERMANENT | {Reason.TRANSFER_FAILED}
"""Reasons of a client's failure with which the job fails, too. Any other becomes ``DataError``."""


def intended_survey(context: Context) -> SurveyStatus | None:
    """Return the survey of a job that starts now; ``None`` if its clients have no tables."""
    spec = context.spec
    pods = context.pods
    clients = pods.ready
    has_tables = any(_has_table(context, index) for index in pods.ready)
    if has_on_demand_pods(spec):  # only one client has a pod yet, and the others will take turns
        clients = frozenset(pods.wanted) - pods.lost
        has_tables |= any(is_surveyed(spec, group) for group in spec.client_groups if group.replicas)
    return SurveyStatus(clients=tuple(sorted(clients))) if has_tables else None


def conduct(context: Context, current: CurrentRound) -> Step | None:
    """Return the next step of the survey; ``None`` if there is none, or once the status has its result."""
    status = context.status
    intent = context.status.survey
    if intent is None:
        return None
    if failure := _failure(context, intent):
        reason, message = failure
        return failed(context, status, reason, message)
    outcome = _checked_survey(context, current, intent)
    if isinstance(outcome, Step):
        return outcome
    survey, preparation = outcome
    text = survey.model_dump_json(by_alias=True, exclude={"provenance"}).encode()
    result = intent.model_copy(update=_status_fields(survey, text))
    status = status.model_copy(update={"survey": result})
    if preparation is None:  # the tables do not fit together
        return failed(context, status, Reason.TABLE_MISMATCH, shortened(survey.errors, most=4, separator=". "))
    if problem := table_status().preparation_problem(context.spec, preparation):
        return failed(context, status, Reason.TABLE_MISMATCH, problem)
    if len(text) > MAX_SURVEY_BYTES:
        message = f"the summaries have {len(text)} bytes, more than {MAX_SURVEY_BYTES}; use fewer columns or clients"
        return failed(context, status, Reason.TABLE_MISMATCH, message)
    if too_large := _too_large_for_members(context, preparation):
        return too_large
    is_stored = result == intent
    return None if is_stored else Step(status=status)


def pooled(context: Context) -> tuple[TableSurvey | None, Preparation | None]:
    """Return the result of the survey, once all its clients have answered."""
    intent = context.status.survey
    current = context.status.current_round
    if intent is None:
        return None, None
    outcome = _checked_survey(context, current or CurrentRound(number=0), intent)
    assert not isinstance(outcome, Step)
    return outcome


def _checked_survey(context: Context, current: CurrentRound, intent: SurveyStatus) -> Step | PooledSurvey:
    """Return the survey with the warnings of the checks that follow it, or the next step towards that."""
    spec = context.spec
    privacy = client_privacy(spec)
    model = built_in_model_name(spec)
    site_names = {index: site_name(context.job, index) for index in intent.clients}
    has_noise = privacy is not None and privacy.differential is not None
    statistic = part_of_tables("statistics", WorkloadStatistics).survey(model, site_names, has_noise=has_noise)
    if statistic is None:
        message = "the clients have tables, but the operator lacks the code for them; install fedjob with its workloads"
        return failed(context, context.status, Reason.INVALID_SPEC, message)
    first_question = _screen(context, current, intent) if is_screened(project_of(spec), privacy) else Question()
    if isinstance(first_question, Step):
        return first_question
    outcome = _inquire(context, current, intent, statistic, first_question)
    if isinstance(outcome, Step):
        return outcome
    survey, preparation = outcome

    checks = survey_checks(model, spec.strategy.name, spec.strategy.parameters, site_names)
    while checks and preparation and not survey.errors:
        check = checks.pop(0)
        question = check.question_after(survey, preparation)
        if not question:
            continue
        findings = _run_check(context, current, intent, check, question)
        if isinstance(findings, Step):
            return findings
        survey = with_findings(survey, check.purpose, findings)
        checks += check.further_checks(findings)

    if absent := sorted(set(context.pods.wanted) - set(intent.clients)):
        warning = f"{_named(context, absent)}: absent from the data check, so in no pooled figure and not compared"
        survey = survey.model_copy(update={"warnings": (warning, *survey.warnings)})
    if survey.errors:
        preparation = None
    return table_status().shown_survey(spec, survey), preparation


def _screen(context: Context, current: CurrentRound, intent: SurveyStatus) -> Step | Question:
    """Return the survey's question once a project's sites have accepted the analysis, or the next step towards that."""
    transcript = Transcript()
    countings = iter(COUNTING_STATISTICS)
    while not _too_large_for_members(context, transcript):
        answer = _inquire(context, current, intent, Screening(), transcript)
        if isinstance(answer, Step):
            return answer
        if answer.refusal:
            return failed(context, context.status, Reason.REFUSED_BY_PROJECT, answer.refusal)
        if answer.passes_trial:
            return failed(context, context.status, Reason.TRIAL_PASSED, "the sites would accept the analysis")
        if answer.digest:
            return Question(transcript=answer.digest)
        if answer.terms and transcript.terms is None:
            transcript = Transcript(terms=answer.terms)
            continue
        counting = next(countings, None)
        if counting is None or answer.size is None:
            break
        counted = _inquire(context, current, intent, counting, AskedCounts(transcript=transcript, size=answer.size))
        if isinstance(counted, Step):
            return counted
        transcript = counted
    message = "the analysis has more groups than the sites can count; use fewer terms or levels"
    return failed(context, context.status, Reason.REFUSED_BY_PROJECT, message)


def _run_check(
    context: Context, current: CurrentRound, intent: SurveyStatus, check: SurveyCheck[QuestionT], question: QuestionT
) -> Step | Findings:
    """Return the findings of a check or the warning that it is left out, or else the next step towards them."""
    omission = _omission(context, intent, check, question)
    if omission is not None:
        return omission
    return _inquire(context, current, intent, check, question)


def _omission(
    context: Context, intent: SurveyStatus, check: SurveyCheck[QuestionT], question: QuestionT
) -> Findings | None:
    """Return the warning about a check that the job has to go on without."""
    is_masked = check.is_masked(client_privacy(context.spec))
    collector = Collector(context, check, Inquiry(question=question, is_masked=is_masked))
    has_begun = collector.intend() is None
    if has_begun and collector.collect(intent.clients).is_revealed:  # its secure sum is complete, whoever has left
        return None
    gone = sorted(set(intent.clients) - _present(context))
    if gone and _are_enough(context, set(intent.clients).difference(gone)):
        warning = f"{_named(context, gone)}: left before {check.title}, so {check.omission}"
    elif _too_large_for_members(context, question):
        warning = f"the columns have too many values for {check.title}, so {check.omission}"
    else:
        return None
    return Findings(warnings=[warning])


def _present(context: Context) -> set[int]:
    return set(context.pods.wanted) - context.pods.lost - departed_members(context)


def _are_enough(context: Context, clients: set[int]) -> bool:
    """Return whether the survey can do with these clients. The quorum has already let the silent ones be left out."""
    return bool(clients) and len(clients | context.pods.left_out) >= min_clients(context.spec)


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
            # The status has another sum, so this one may be a repetition after a crash. Its clients would then refuse
            # a sum that lacks one of them, so wait for all.
            away = sorted(set(intent.clients) - context.pods.ready)
            if context.status.secure_sum and away:
                return _ask(context, current, intent, Collected(pending=away, is_sealed=True))
            return step
        collected = collector.collect(intent.clients)
        for index, failure in collected.failures.items():
            reason = Reason(failure.reason) if failure.reason in _ADOPTED_REASONS else Reason.DATA_ERROR
            return _failed_at_site(context, reason, f"{site_name(context.job, index)}: {failure.message}")
        if collected.pending:
            step = _too_large_for_members(context, state.question) or _ask(context, current, intent, collected)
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
    if reason is Reason.TRANSFER_FAILED:
        message = with_remedy(message)
    return failed(context, context.status, reason, message)


def _has_table(context: Context, index: int) -> bool:
    return context.seen.infos[context.pods.clients[index].incarnation].has_table


def _named(context: Context, clients: Sequence[int]) -> str:
    return shortened([site_name(context.job, index) for index in clients], 5)


def recorded_survey(survey: TableSurvey) -> SurveyStatus:
    """Return the status of a survey in the round log."""
    text = survey.model_dump_json(by_alias=True).encode()
    return SurveyStatus(clients=tuple(site.client for site in survey.sites), **_status_fields(survey, text))


def _status_fields(survey: TableSurvey, text: bytes) -> dict[str, Any]:
    """Return what ``status.survey`` shows of a result, with the digest of its JSON text."""
    lines = {"notes": _shown_lines(survey.notes), "warnings": _shown_lines(survey.warnings)}
    return {"digest": f"sha256:{sha256(text).hexdigest()}", **lines, **survey_facts(survey.sites)}


def _shown_lines(lines: tuple[str, ...]) -> tuple[str, ...]:
    if len(lines) <= MAX_SHOWN:
        return lines
    return (*lines[: MAX_SHOWN - 1], "there are more; see `fedjob report`")


def _failure(context: Context, intent: SurveyStatus) -> tuple[Reason, str] | None:
    """Return reason and message if the clients in the intent cannot be surveyed."""
    if not intent.clients or max(intent.clients) >= len(client_indices(context.status.layout)):
        return Reason.INVALID_SPEC, "status.survey.clients does not name clients of this job"
    if others := [index for index in intent.clients if index in context.pods.ready and not _has_table(context, index)]:
        message = "its data set is not table, unlike that of the others; a site names it in its policy"
        return Reason.TABLE_MISMATCH, f"{_named(context, others)}: {message}"
    return None


def _too_large_for_members(context: Context, message: Message) -> Step | None:
    """Return the step that fails the job if it has members, and a request to them cannot carry this message."""
    size = len(message.model_dump_json(by_alias=True).encode())
    if size <= MAX_MEMBER_BYTES:
        return None
    has_members = any(pod.relay is not None for pod in context.pods.clients.values())
    if not has_members:
        return None
    cause = f"the columns and their values take {size} bytes, a site accepts {MAX_MEMBER_BYTES}"
    return failed(context, context.status, Reason.TABLE_MISMATCH, f"{cause}; list some in data.parameters.ignore")


def _ask(context: Context, current: CurrentRound, intent: SurveyStatus, collected: Collected) -> Step:
    """Ask the clients that have not answered; go on without those that are lost or late, if enough are left."""
    status = context.status
    deadline = after(current.started_at or context.now, context.spec.round_policy.deadline_seconds)
    message = "surveying the tables"
    if has_on_demand_pods(context.spec):  # the clients take turns at getting a pod, each with its own time limit
        awaits_deadline = False
        late = skipped_clients(context)
        message += f"; {len(intent.clients) - len(collected.pending)} of {len(intent.clients)} clients have answered"
    else:
        awaits_deadline = context.now < deadline
        late = frozenset() if awaits_deadline else _unresponsive(context, collected)
    present = _present(context)
    gone = [index for index in collected.pending if index not in present or index in late]
    if not gone:
        status = progressing(context, status, Reason.ROUND_IN_PROGRESS, message)
        return Step(status=status, actions=collected.calls, wake_at=deadline if awaits_deadline else None)

    remaining = set(intent.clients)
    if awaits_deadline:  # clients that have become ready since may still take part
        remaining |= context.pods.ready
    remaining.difference_update(gone)
    has_later_sum = status.secure_sum is not None and status.secure_sum.purpose is not Purpose.SURVEY
    is_sealed = collected.is_sealed or has_later_sum
    if is_sealed or not _are_enough(context, remaining):
        return _await_clients(context, gone, collected)
    intent = intent.model_copy(update={"clients": tuple(sorted(remaining))})
    return Step(status=status.model_copy(update={"survey": intent}))


def _unresponsive(context: Context, collected: Collected) -> frozenset[int]:
    """Return the pending clients that are not ready, or whose call has failed.

    The deadline may have passed during a pause of the operator, so it does not make the others late.
    """
    pods = context.pods
    answering_pods = {call.pod.index for call in collected.calls if call.key not in context.seen.failures}
    ready = pods.ready.intersection(collected.pending)
    answering = {index for index in ready if pods.clients[index].index in answering_pods}
    return frozenset(collected.pending) - answering


def _await_clients(context: Context, gone: Sequence[int], collected: Collected) -> Step:
    """Wait for clients that the survey cannot do without, or fail the job if ``onQuorumLoss`` says so."""
    spec = context.spec
    if has_external(context.job):
        remedy = ""  # the status adds a remedy to every message of a job that waits for members
    elif traits(spec).needs_all_sites:
        remedy = f"{algorithm_title(spec)} needs all sites"
    else:
        remedy = "a lower spec.minClients would let it go on"
    parts = (f"the data check waits for {_named(context, gone)}", missing_clients(context), remedy)
    message = "; ".join(filter(None, parts))
    awaits_evicted_client = not context.pods.displaced.isdisjoint(gone)
    if spec.round_policy.on_quorum_loss is OnQuorumLoss.FAIL and not awaits_evicted_client:
        return failed(context, context.status, Reason.QUORUM_LOST, message)
    status = progressing(context, context.status, Reason.WAITING_FOR_CLIENTS, message, holds=False)
    return Step(status=status, actions=collected.calls)
