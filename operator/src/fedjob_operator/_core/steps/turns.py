"""Let clients with on-demand pods take turns at the survey and at an evaluation.

With ``clientPods: PerRound``, a client has a pod only while it has work, so that many clients can share few GPUs. The
decision calls `take_turns` in each pass, which plans pods for the clients whose answers are missing.

Time limits count from the last progress, so waiting for a turn costs a client nothing. One that exceeds its limit is
skipped, which frees its GPUs. Skipped clients are in the status, since a list in memory would be lost with the
operator.
"""

from dataclasses import dataclass, replace
from datetime import datetime

from fedjob_operator._api.resolve import has_on_demand_pods, min_clients, min_reports
from fedjob_operator._api.status_rounds import CurrentRound, Turns
from fedjob_operator._core.scheduling.gpu_shortage import giving
from fedjob_operator._core.scheduling.on_demand_pods import last_progress
from fedjob_operator._core.scheduling.pods import plan_pods
from fedjob_operator._core.state.conditions import with_round
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.inventory import NOT_CREATED
from fedjob_operator._core.state.observed import PodPhase, after, earliest
from fedjob_operator._core.steps.evaluation import client_answers, lacks_quorum
from fedjob_operator._core.steps.survey import conduct
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol.aggregator_api import RoundRecord


@dataclass(frozen=True, slots=True, kw_only=True)
class _Backlog:
    """The answers that a survey or an evaluation lacks."""

    clients: frozenset[int] = frozenset()
    deadline_seconds: int = 0
    spare: int = 0
    """The number of clients that the job could do without."""
    awaits_skipped: bool = False
    """True if skipped clients get another turn, after all others."""


def take_turns(context: Context) -> Context | Step:
    """Return the context with pods for the clients whose answers are missing, or the step that skips some."""
    current = context.status.current_round
    if current is None or not has_on_demand_pods(context.spec) or giving(context.status):
        return context
    backlog = _backlog(context, current)
    if backlog is None:  # not known yet
        return context
    if not backlog.clients and current.turns is None:
        return context
    turns = current.turns or Turns(since=context.now)
    missing = backlog.clients.intersection(context.pods.wanted) - context.pods.lost
    skipped = missing.intersection(turns.skipped)
    pending = missing - skipped
    has_progressed = len(pending) != turns.pending
    since = context.now if has_progressed else turns.since
    turns = Turns(pending=len(pending), since=since, skipped=tuple(sorted(skipped)))
    context = context.with_status(with_round(context.status, current, turns=turns))
    is_turn_of_skipped = backlog.awaits_skipped and not pending
    needing_pods = skipped if is_turn_of_skipped else pending
    context = replace(context, pods=plan_pods(context, needing_pods))
    if not pending:
        return context
    late, limit = _next_to_skip(context, backlog.deadline_seconds, spare=backlog.spare - len(skipped))
    if limit is None or context.now < limit:
        pods = replace(context.pods, wake_at=earliest(context.pods.wake_at, limit))
        return replace(context, pods=pods)
    turns = Turns(pending=len(pending - late), since=context.now, skipped=tuple(sorted(skipped | late)))
    return Step(status=with_round(context.status, current, turns=turns))


def _backlog(context: Context, current: CurrentRound) -> _Backlog | None:
    """Return the answers that are missing; ``None`` until the aggregator has reported how far the round is."""
    if context.state is None:
        return None
    if context.committed_round < current.number:
        return _survey_backlog(context, current)
    view = context.view(current.number)
    if view is None or view.record is None:
        return None
    if not view.record.expects_evaluation or view.state is RoundState.EVALUATED:
        return _Backlog()
    return _evaluation_backlog(context, view.record)


def _survey_backlog(context: Context, current: CurrentRound) -> _Backlog:
    survey = context.status.survey
    if current.number > 0 or survey is None:
        return _Backlog()
    step = conduct(context, current)  # the survey's next step, only to learn whom it waits for
    if step is None:
        return _Backlog()
    return _Backlog(
        clients=step.unanswered,
        deadline_seconds=context.spec.round_policy.deadline_seconds,
        spare=len(survey.clients) - min_clients(context.spec),
        awaits_skipped=True,  # the survey drops skipped clients if it can, so it needs those that remain
    )


def _evaluation_backlog(context: Context, record: RoundRecord) -> _Backlog:
    spec = context.spec
    collected = client_answers(context, record)
    is_directed_by_flower = context.seen.direction is not None
    return _Backlog(
        clients=frozenset(collected.pending),
        deadline_seconds=spec.evaluation.deadline_seconds,
        spare=len(context.pods.wanted) - len(context.pods.lost) - min_reports(spec),
        awaits_skipped=is_directed_by_flower or lacks_quorum(context, record, collected, absent=collected.pending),
    )


def _next_to_skip(context: Context, deadline_seconds: int, spare: int) -> tuple[frozenset[int], datetime | None]:
    """Return the clients that hold up the others, and when they are skipped; ``None`` if they are waited for."""
    plan = context.pods
    pods = {index: plan.clients[index] for index in plan.needed if index in plan.clients}
    # Queued clients wait for resources. A node without a healthy GPU ends their pods in a row, which is no progress.
    turned_away = {index for index, pod in pods.items() if pod.phase is PodPhase.EXITED and index in plan.queued}
    changes = (pod.since for index, pod in pods.items() if index not in turned_away)
    since = last_progress(context, *changes)
    # A busy trainer may fail its readiness probe, so a client counts as working once it has answered /v1/info.
    running = {index for index, pod in pods.items() if pod.phase in (PodPhase.STARTING, PodPhase.READY)}
    if working := frozenset(index for index in running if pods[index].incarnation in context.seen.infos):
        return working, after(since, deadline_seconds)
    late = plan.needed - plan.queued
    if not late and len(plan.queued) <= spare:  # those that wait for resources are skipped only if the quorum allows it
        late = plan.queued
    is_creating = any(problem.message == NOT_CREATED for problem in plan.not_ready.values())
    if not late or is_creating:
        return late, None
    return late, after(since, context.spec.startup_deadline_seconds)
