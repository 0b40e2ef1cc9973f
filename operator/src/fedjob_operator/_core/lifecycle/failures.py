"""Recognise a running job that can never continue, so that it fails instead of waiting.

The decision asks `unrecoverable` in each pass, before it advances the rounds. A client is lost, or given up, when its
pods have failed more often than ``backoffLimit`` allows. A local run fails sooner than a job on a cluster, since a
person waits for the command to end; its platform has ``fails_at_once``.

A member is a client that its site starts; it may refuse a job.
"""

from datetime import datetime

from fedjob_operator._api.resolve import min_clients
from fedjob_operator._api.status import FederatedJobStatus, training_end
from fedjob_operator._api.types import ConditionType, OnQuorumLoss
from fedjob_operator._core.federation.projects import member_refusal
from fedjob_operator._core.state.clients import client_group, has_external, indexed_title, own_name
from fedjob_operator._core.state.conditions import missing_clients, refusing_members
from fedjob_operator._core.state.context import Context
from fedjob_operator._core.state.observed import PodPhase, PodView, after
from fedjob_operator._core.state.workload import status_rules_of
from fedjob_operator._core.steps.budget import too_small
from fedjob_protocol._codes.reasons import ACTIONABLE, NO_MODEL, NO_QUORUM, PERMANENT, RAISED, Reason
from fedjob_protocol._messages.client_api import EvaluationState
from fedjob_protocol._records.round_states import RoundState


def unrecoverable(context: Context) -> tuple[Reason, str] | None:
    """Return reason and message if the job can never continue; ``None`` if it may."""
    until = active_until(context, context.status)
    if context.seen.is_stopped:
        return Reason.STOPPED, "stopped by a request"
    if problem := too_small(context.spec):
        return Reason.PRIVACY_BUDGET_TOO_SMALL, problem
    if until is not None and context.now >= until:
        return Reason.ACTIVE_DEADLINE_EXCEEDED, f"the job ran longer than {active_limit(context)} s"
    if refusal := member_refusal(context):
        return refusal
    evaluator = context.pods.evaluator.pod if context.pods.evaluator else None
    if evaluator and evaluator.exit and evaluator.exit.reason is Reason.SCRIPT_FAULT:  # its next pod would end alike
        return Reason.SCRIPT_FAULT, f"the evaluator: {evaluator.exit.message}"
    return unusable_volume(context) or _raised(context) or _too_many_unable(context) or _all_given_up(context)


def unusable_volume(context: Context) -> tuple[Reason, str] | None:
    """Return reason and message if an aggregator has ended because of its volume."""
    for pod in context.pods.aggregators.values():
        # NO_MODEL has the reasons for which an aggregator's volume is of no use to this job.
        if pod.exit and pod.exit.reason in NO_MODEL and pod.phase is not PodPhase.READY:
            return pod.exit.reason, pod.exit.message
    return None


def _too_many_unable(context: Context) -> tuple[Reason, str] | None:
    """Return reason and message if permanent errors and refusals leave fewer clients than the job needs."""
    pods = context.pods
    exits = [pods.clients[index].exit for index in sorted(pods.lost)]
    causes = [cause for cause in exits if cause and cause.reason in PERMANENT]
    if context.status.start_time is None and has_external(context.job):
        members = {index for index in pods.wanted if client_group(context.job, index).external is not None}
        refusing = refusing_members(context)
        if refusing.keys() == members:  # unless all refuse, the job waits for sites to change their policies
            causes += refusing.values()
    able_clients = len(pods.wanted) - len(causes)
    if causes and able_clients < min_clients(context.spec):
        clients = "1 client" if len(causes) == 1 else f"{len(causes)} clients"
        return causes[0].reason, f"{clients} cannot take part; {missing_clients(context)}"
    return None


def active_limit(context: Context) -> int | None:
    """Return the seconds that the job may run: its own limit, or else that of the operator."""
    return context.spec.active_deadline_seconds or context.platform.jobs.active_deadline_seconds


def active_until(context: Context, status: FederatedJobStatus) -> datetime | None:
    """Return the active deadline of the job, which is extended by the time it was suspended."""
    if training_end(status):  # a failed job has no report, so a slow store would cost a result
        return None
    limit = active_limit(context)
    waits_for_sites = status.federation is not None and status.federation.is_waiting
    if limit is None or status.start_time is None or waits_for_sites:
        return None
    return after(status.start_time, limit + status.suspended_seconds)


def _all_given_up(context: Context) -> tuple[Reason, str] | None:
    """Return reason and message if a job on a cluster has lost all its clients before its start."""
    pods = context.pods
    is_starting = context.platform.has_containers and context.status.start_time is None
    if not is_starting or not pods.lost or not pods.lost.issuperset(pods.wanted):
        return None
    return cause_of_loss(context)


def _has_no_client_left(context: Context) -> bool:
    """Return whether a local run has given up all its clients."""
    pods = context.pods
    if not context.platform.fails_at_once or has_external(context.job):
        return False
    return bool(pods.lost) and pods.lost.issuperset(pods.wanted)


def waits_in_vain(context: Context, status: FederatedJobStatus) -> bool:
    """Return whether a local run without clients waits for one. A round that has its updates may still end."""
    progress = status.condition(ConditionType.PROGRESSING)
    if progress is None or status.current_round is None or not _has_no_client_left(context):
        return False
    return progress.reason in NO_QUORUM or progress.reason == Reason.EVALUATION_FAILED


def cause_of_loss(context: Context) -> tuple[Reason, str]:
    """Return reason and message for a job that has given up all its clients."""
    pods = context.pods
    pod_exit = pods.clients[min(pods.lost)].exit
    reason = pod_exit.reason if pod_exit and pod_exit.reason in ACTIONABLE else Reason.QUORUM_LOST
    return reason, f"all clients are given up; {missing_clients(context)}"


def _raised(context: Context) -> tuple[Reason, str] | None:
    """Return the first exception of a trainer or its data, unless the job retries it. After round 1, it always does."""
    spec = context.spec
    if context.status.rounds.committed > 0:
        return None
    if status_rules_of(spec).has_permanent_errors:  # the workload judges the errors in its rounds itself
        return _raised_at_start(context)
    needs_all_clients = spec.min_clients is None and spec.round_policy.min_reports is None
    if context.platform.fails_at_once and needs_all_clients:
        return _raised_at_start(context) or _raised_in_round(context)
    return None


def _managed_clients(context: Context) -> dict[int, PodView]:
    """Return the pod of each client that the job has started itself. A member is known by its ``relay``."""
    return {index: pod for index, pod in sorted(context.pods.clients.items()) if pod.relay is None}


def _raised_at_start(context: Context) -> tuple[Reason, str] | None:
    for index, pod in _managed_clients(context).items():
        if pod.exit and pod.exit.reason in RAISED:
            return pod.exit.reason, f"{_client_label(context, index)}: {pod.exit.message}"
    return None


def _raised_in_round(context: Context) -> tuple[Reason, str] | None:
    """Return the first exception in a training, or in an evaluation if the job has an objective."""
    _, view = context.last_answers()
    is_abandoned = view is not None and view.state is RoundState.ABANDONED
    if context.seen.direction and not is_abandoned:
        return None  # a round that a Flower ServerApp directs may do without the clients that failed
    if view is not None and view.failed:
        managed = _managed_clients(context)
        for failure in view.failed:
            if failure.reason in RAISED and failure.client in managed:
                return Reason(failure.reason), f"{_client_label(context, failure.client)}: {failure.message}"
    return _raised_in_evaluation(context) if context.spec.objective else None


def _client_label(context: Context, index: int) -> str:
    """Return the name of a client in messages: its site, or its index with its group if there are several."""
    if own_name(context.job, index):
        return indexed_title(context.job, index)
    group = f" ({client_group(context.job, index).name})" if len(context.spec.client_groups) > 1 else ""
    return f"client {index}{group}"


def _raised_in_evaluation(context: Context) -> tuple[Reason, str] | None:
    spec = context.spec
    seen = context.seen
    answers = {_client_label(context, index): view for index, view in seen.client_evaluations.items()}
    for name, view in {"the evaluator": seen.evaluation, **answers}.items():
        if view and view.state is EvaluationState.FAILED and view.reason in RAISED:
            message = f"{name}: {view.message}"
            if name == "the evaluator" and spec.data is None and spec.evaluation.data is None:
                message += "; it has no data: set spec.evaluation.data, or spec.evaluation.modes to [Clients]"
            return Reason(view.reason), message
    return None


def too_few_left(context: Context) -> tuple[Reason, str] | None:
    """Return reason and message if too many clients are lost for any further round, and the job does not wait."""
    wanted = len(context.pods.wanted)
    lost = len(context.pods.lost)
    gives_up = context.spec.round_policy.on_quorum_loss is OnQuorumLoss.FAIL or _has_no_client_left(context)
    if not gives_up:
        return None
    if wanted - lost >= min_clients(context.spec):
        return None
    return Reason.QUORUM_LOST, f"{lost} clients are lost; {missing_clients(context)}"
