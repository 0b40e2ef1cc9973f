"""Conditions of a job, and the values derived from them: phase, reason, message, summary and counts.

A condition is one aspect of the job's state, as in any Kubernetes resource: true or false, since when, and why. The
parts of the decision set conditions, mostly through `progressing` and `failed`. At the end of a pass, `describe`
derives from them the fields that ``kubectl get`` shows.
"""

from datetime import datetime
from types import MappingProxyType
from typing import Final

from fedjob_operator._api.resolve import (
    algorithm_name,
    client_privacy,
    has_on_demand_pods,
    min_clients,
    min_reports,
    num_clients,
    rounds_text,
    traits,
)
from fedjob_operator._api.stages import may_correct
from fedjob_operator._api.status import (
    MAX_WARNINGS,
    Condition,
    FederatedJobStatus,
    JobWarning,
    Summary,
    resulting_metrics,
    training_end,
)
from fedjob_operator._api.status_pods import AggregatorStatus
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._api.types import ConditionStatus, ConditionType, IntentState, Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.actions import ReadState
from fedjob_operator._core.state.clients import client_group, has_external, pod_name, pod_title
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.gpus import count_gpus, gpus_text
from fedjob_operator._core.state.inventory import ORDINARY, TO_BE_REPLACED, UNREACHABLE_AFTER, refusal_of
from fedjob_operator._core.state.observed import (
    END_OF_TIME,
    MAX_MESSAGE,
    CallFailure,
    Cause,
    PodPhase,
    PodRole,
    PodView,
)
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import BEFORE_PODS, NO_QUORUM, UNREADY, Reason
from fedjob_protocol._federation.jobs import PodWait
from fedjob_protocol._federation.obstacles import POD_WAITS, pod_obstacle
from fedjob_protocol._privacy.settings import secure_aggregation
from fedjob_protocol.config import Device

TERMINAL: Final = frozenset({Phase.COMPLETE, Phase.FAILED})
"""Phases that a job leaves only if it is asked to go on."""
_STOPPED: Final = frozenset({Phase.SUSPENDING, Phase.SUSPENDED})
_EDITED: Final = frozenset({Phase.PENDING, Phase.STARTING})
"""The phases of a job that starts over, and of one that gets new pods."""
TRANSITIONS: Final = MappingProxyType(
    {
        Phase.PENDING: frozenset({Phase.AWAITING_APPROVAL, Phase.STARTING, Phase.FAILED}) | _STOPPED,
        Phase.AWAITING_APPROVAL: frozenset({Phase.WAITING_FOR_CLIENTS, Phase.FAILED}) | _STOPPED | _EDITED,
        Phase.STARTING: frozenset({Phase.PENDING, Phase.AWAITING_APPROVAL, Phase.RUNNING, Phase.WAITING_FOR_CLIENTS})
        | TERMINAL
        | _STOPPED,
        Phase.RUNNING: frozenset({Phase.AWAITING_APPROVAL, Phase.WAITING_FOR_CLIENTS}) | TERMINAL | _STOPPED | _EDITED,
        Phase.WAITING_FOR_CLIENTS: frozenset({Phase.AWAITING_APPROVAL, Phase.RUNNING}) | TERMINAL | _STOPPED | _EDITED,
        # The suspension may be cancelled before all pods are gone.
        Phase.SUSPENDING: frozenset({Phase.SUSPENDED, Phase.FAILED}) | _EDITED,
        Phase.SUSPENDED: frozenset({Phase.FAILED}) | _EDITED,
        Phase.COMPLETE: frozenset({Phase.STARTING}),
        Phase.FAILED: frozenset({Phase.PENDING, Phase.STARTING}),
    }
)
"""Phases that may follow each phase; a job may also stay in its phase."""


def is_progress_only(before: FederatedJobStatus, after: FederatedJobStatus) -> bool:
    """Return whether two statuses differ only in details whose write may be delayed.

    The current attempt, the operator's term, the phase and whether a condition holds are not details, since decisions
    depend on them.
    """
    return _without_details(before) == _without_details(after)


def _without_details(status: FederatedJobStatus) -> FederatedJobStatus:
    """Return the status without the fields that only inform the user."""
    leader = status.aggregator
    current = status.current_round
    if current is not None:
        state = IntentState.OPEN if current.state is IntentState.EVALUATING else current.state
        # Of clients that take turns at getting a pod, only the decision to skip some has to be stored at once.
        has_skipped_clients = current.turns is not None and bool(current.turns.skipped)
        turns = current.turns if has_skipped_clients else None
        current = current.model_copy(update={"reported": 0, "state": state, "turns": turns, "progress": None})
    federation = status.federation
    if federation is not None:
        sites = tuple(
            site.model_copy(update={"waits_for": None}) if site.waits_for else site for site in federation.sites
        )
        federation = federation.model_copy(update={"sites": sites})
    update = {
        "federation": federation,
        "reason": None,
        "message": None,
        "summary": None,
        "gpus": None,
        "aggregator": AggregatorStatus(boot_id=leader.boot_id) if leader and leader.boot_id else None,
        "conditions": tuple(item.model_copy(update={"reason": "", "message": ""}) for item in status.conditions),
        "clients": status.clients.model_copy(update={"ready": 0}),
        "current_round": current,
    }
    return status.model_copy(update=update)


MAX_CONDITIONS: Final = 16
_ORDER: Final = MappingProxyType({kind.value: position for position, kind in enumerate(ConditionType)})


def set_condition(
    status: FederatedJobStatus,
    kind: ConditionType,
    reason: Reason,
    message: str = "",
    *,
    holds: bool = True,
    now: datetime,
    generation: int | None = None,
) -> FederatedJobStatus:
    """Return the status with one condition set; its transition time changes only when its status does."""
    value = ConditionStatus.TRUE if holds else ConditionStatus.FALSE
    message = message[:MAX_MESSAGE]
    before = status.condition(kind)
    new = (value, reason, message, generation)
    if before and new == (before.status, before.reason, before.message, before.observed_generation):
        return status
    condition = Condition(
        type=kind,
        status=value,
        reason=reason,
        message=message,
        observed_generation=generation,
        last_transition_time=before.last_transition_time if before and before.status == value else now,
    )
    others = (item for item in status.conditions if item.type != kind)
    # Conditions that others have set come last.
    ordered = sorted((*others, condition), key=lambda item: _ORDER.get(item.type, len(_ORDER)))
    return status.model_copy(update={"conditions": tuple(ordered[:MAX_CONDITIONS])})


def finish(
    status: FederatedJobStatus, *, failed: bool, reason: Reason, message: str, now: datetime
) -> FederatedJobStatus:
    """Return the status of a job that is Complete or Failed."""
    kind = ConditionType.FAILED if failed else ConditionType.COMPLETE
    status = set_condition(status, kind, reason, message, now=now)
    status = set_condition(status, ConditionType.PROGRESSING, reason, message, holds=False, now=now)
    clients = status.clients.model_copy(update={"silent": None})
    update = {"completion_time": now, "current_round": None, "startup": None, "giving_way": None, "clients": clients}
    return status.model_copy(update={**update, "failed_round": status.current_round if failed else None})


def is_finished(status: FederatedJobStatus) -> bool:
    """Return whether the job is Complete or Failed."""
    return any(item.type in TERMINAL and item.status is ConditionStatus.TRUE for item in status.conditions)


def is_suspended(status: FederatedJobStatus) -> bool:
    """Return whether the job is suspended, or its pods are being released for that."""
    condition = status.condition(ConditionType.SUSPENDED)
    return condition is not None and (condition.status is ConditionStatus.TRUE or condition.reason == Reason.SUSPENDING)


def quorum_loss(status: FederatedJobStatus) -> Condition | None:
    """Return the condition Progressing if the job waits because it has too few clients."""
    progress = status.condition(ConditionType.PROGRESSING)
    if progress is None or progress.reason not in NO_QUORUM or status.holds(ConditionType.PROGRESSING):
        return None
    return progress


def describe(job: FederatedJob, status: FederatedJobStatus) -> FederatedJobStatus:
    """Return the status with its derived fields: phase, reason, message and summary."""
    phase = derive_phase(status)
    condition = _decisive_condition(status, phase)
    summary = Summary(
        rounds=rounds_text(job.spec, max(status.rounds.committed, 0), status.rounds.total),
        clients=f"{status.clients.ready}/{status.clients.desired}",
        metric=_metric_text(job, status),
        gpus=gpus_text(job, status),
        waiting=_waiting_text(status) or None,
        warnings=shortened(list(dict.fromkeys(warning.reason for warning in all_warnings(status))), 4) or None,
    )
    message = None
    if condition:
        message = _with_silence(status, _with_pod_waits(status, _message(job, status, phase, condition)))
        message = _with_gpu_use(status, phase, message)
    update = {
        "phase": phase,
        "reason": condition.reason if condition else None,
        "message": message,
        "summary": summary,
    }
    status = status.model_copy(update=update)
    is_uncorrectable = status.rounds.committed < 1 and not may_correct(status)  # for the rules of the CRD
    if is_uncorrectable == bool(status.is_uncorrectable):
        return status
    return status.model_copy(update={"is_uncorrectable": is_uncorrectable or None})


def _waiting_text(status: FederatedJobStatus) -> str:
    """Return the sites that wait, such as ``north, south: Approval; east: GPU``."""
    names: dict[str, list[str]] = {}
    for site in status.federation.sites if status.federation else ():
        if site.waits_for:
            names.setdefault("GPU" if site.waits_for == PodWait.GPU else site.waits_for, []).append(site.name)
    return shortened([f"{shortened(sites, 3)}: {word}" for word, sites in names.items()], 3, separator="; ")


def derive_phase(status: FederatedJobStatus) -> Phase:
    """Derive the phase from the conditions."""
    if is_finished(status):
        return Phase.FAILED if status.holds(ConditionType.FAILED) else Phase.COMPLETE
    if is_suspended(status):
        return Phase.SUSPENDED if status.holds(ConditionType.SUSPENDED) else Phase.SUSPENDING
    if not status.layout:  # the clients get their indices when the job is accepted
        return Phase.PENDING
    progressing = status.condition(ConditionType.PROGRESSING)
    reason = progressing.reason if progressing else None
    if reason == Reason.AWAITING_APPROVAL and status.federation:
        return Phase.AWAITING_APPROVAL
    if status.start_time is None or reason == Reason.RESUMED:
        return Phase.STARTING
    return Phase.WAITING_FOR_CLIENTS if reason in NO_QUORUM else Phase.RUNNING


def _decisive_condition(status: FederatedJobStatus, phase: Phase) -> Condition | None:
    """Return the condition that explains the phase: the failure, else what blocks the job, else its progress."""
    accepted = status.condition(ConditionType.ACCEPTED)
    progressing = status.condition(ConditionType.PROGRESSING)
    match phase:
        case Phase.FAILED | Phase.COMPLETE:
            return status.condition(phase)
        case _ if accepted and (phase is Phase.PENDING or accepted.status is not ConditionStatus.TRUE):
            return accepted
        case Phase.SUSPENDING | Phase.SUSPENDED:
            return status.condition(ConditionType.SUSPENDED)
        case Phase.STARTING | Phase.AWAITING_APPROVAL | Phase.WAITING_FOR_CLIENTS if (
            progressing and progressing.reason in BEFORE_PODS
        ):
            return progressing
    kinds = [ConditionType.AGGREGATOR_READY]
    if training_end(status) is None:  # afterwards the job needs no clients
        kinds.append(ConditionType.CLIENTS_READY)
    unmet = [status.condition(kind) for kind in kinds if not status.holds(kind)]
    unready = [condition for condition in unmet if condition is not None]
    with_known_cause = [condition for condition in unready if condition.reason not in UNREADY]
    if phase is not Phase.STARTING:
        # Clients that are missing for no known reason are explained by Progressing.
        unready = [condition for condition in unready if condition.type == ConditionType.AGGREGATOR_READY]
    if with_known_cause:
        return with_known_cause[0]
    return unready[0] if unready else progressing


def _message(job: FederatedJob, status: FederatedJobStatus, phase: Phase, condition: Condition) -> str:
    """Return the message of the decisive condition; a running job also reports problems with its clients."""
    if phase is Phase.RUNNING and training_end(status) is None:
        clients = status.condition(ConditionType.CLIENTS_READY)
        warnings = {Reason.GPU_UNAVAILABLE, Reason.TOKEN_SHARED}
        is_already_shown = clients is condition
        if clients and clients.reason in warnings and not is_already_shown:
            return f"{condition.message}; {clients.message}"
    lacks_clients = phase is Phase.WAITING_FOR_CLIENTS and condition.reason not in BEFORE_PODS
    if lacks_clients and (remedy := quorum_remedy(job, status.clients.ready)):
        room = MAX_MESSAGE - len(remedy) - len("; ")
        return f"{condition.message[:room]}; {remedy}"
    return condition.message


def _with_pod_waits(status: FederatedJobStatus, message: str) -> str:
    """Add the sites whose training pods wait to a message that does not name them yet."""
    sites = status.federation.sites if status.federation else ()
    waits = {site.name: pod_obstacle(word) for site in sites if (word := site.waits_for or "") in POD_WAITS}
    lines = [f"{name}: {wording}" for name, wording in waits.items() if wording not in message]
    return f"{message}; {shortened(lines, 3, separator='; ')}"[:MAX_MESSAGE] if lines else message


def _with_gpu_use(status: FederatedJobStatus, phase: Phase, message: str) -> str:
    """Add the parts of an unmet condition GpusUsed that the message of a job with pods lacks."""
    gpu_use = status.condition(ConditionType.GPUS_USED)
    if gpu_use is None or status.holds(ConditionType.GPUS_USED) or phase in TERMINAL | _STOPPED or training_end(status):
        return message
    return "; ".join([message, *(part for part in gpu_use.message.split("; ") if part not in message)])[:MAX_MESSAGE]


def _with_silence(status: FederatedJobStatus, message: str) -> str:
    """Add the silent clients to a message. One that the job may be waiting for comes first."""
    entries = sorted(status.clients.silent or (), key=lambda entry: entry.left_out)
    if not entries or training_end(status) is not None:
        return message
    others = f"{len(entries) - 1} more silent" if len(entries) > 1 else None
    note = "; ".join(filter(None, [entries[0].message, others]))
    return f"{message[: MAX_MESSAGE - len(note) - len('; ')]}; {note}"


def _metric_text(job: FederatedJob, status: FederatedJobStatus) -> str:
    """Return the objective's metric, or the first one there is."""
    metrics = resulting_metrics(status)
    if not metrics:
        return ""
    wanted = job.spec.objective.metric if job.spec.objective else "accuracy"
    metric = next((item for item in metrics if item.name == wanted), metrics[0])
    return f"{metric.name} {metric.value:.4f}"


def failed(context: Context, status: FederatedJobStatus, reason: Reason, message: str) -> Step:
    """Return the step that fails the job. Its pods are not replaced, so the message must not promise that."""
    message = message.replace(f" ({TO_BE_REPLACED})", "")
    return Step(status=finish(status, failed=True, reason=reason, message=message, now=context.now))


def all_warnings(status: FederatedJobStatus) -> list[JobWarning]:
    """Return the warnings about the clients' files, under the name ``Data``, and those about the job."""
    files = status.survey or status.columns
    about_data = [JobWarning(reason="Data", round=0, message=line) for line in files.warnings] if files else []
    return [*about_data, *(status.warnings or ())]


def with_warning(
    status: FederatedJobStatus, reason: str, message: str | None, first_round: int | None = None
) -> FederatedJobStatus:
    """Return the status with a warning that no round's record gives, or without it if there is no message."""
    warnings = [warning for warning in status.warnings or () if warning.reason != reason]
    if message:
        number = first_round or max(status.rounds.committed, 0)
        warnings.insert(0, JobWarning(reason=reason, round=number, message=message[:MAX_MESSAGE]))
    return status.model_copy(update={"warnings": tuple(warnings[:MAX_WARNINGS]) or None})


def with_round(status: FederatedJobStatus, current: CurrentRound, **fields: object) -> FederatedJobStatus:
    """Return the status with other values in its current round."""
    return status.model_copy(update={"current_round": current.model_copy(update=fields)})


def judged(context: Context, reason: Reason, message: str) -> FederatedJobStatus:
    """Return the status with its Accepted condition: true for the reason Accepted, and false for all others."""
    kind = ConditionType.ACCEPTED
    generation = context.job.metadata.generation
    holds = reason is Reason.ACCEPTED
    return set_condition(context.status, kind, reason, message, holds=holds, now=context.now, generation=generation)


def progressing(
    context: Context, status: FederatedJobStatus, reason: Reason, message: str, *, holds: bool = True
) -> FederatedJobStatus:
    """Return the status with its Progressing condition set."""
    return set_condition(status, ConditionType.PROGRESSING, reason, message, holds=holds, now=context.now)


# Clients and aggregators


def num_available(context: Context) -> int:
    """Return the number of clients that are ready or left out. With pods on demand, all count that are not lost."""
    if has_on_demand_pods(context.spec):
        return len(context.pods.wanted) - len(context.pods.lost)
    return len(context.pods.ready) + len(context.pods.left_out)


def refusing_members(context: Context) -> dict[int, Cause]:
    """Return the members, the clients that sites start themselves, that keep refusing the job, with their reason."""
    pods = context.pods
    patience = max(context.platform.patience, UNREACHABLE_AFTER)
    return {
        index: refusal
        for index in sorted(pods.joining)
        if (refusal := refusal_of(pods.clients[index], context.seen, context.now, patience))
    }


def departed_members(context: Context) -> frozenset[int]:
    """Return the members that have left, or came back and refuse the job, and the silent clients that are left out."""
    return context.pods.disconnected.union(refusing_members(context), context.pods.left_out)


def quorum_remedy(job: FederatedJob, available: int) -> str:
    """Return the settings with which a job would go on without its missing members; nothing if there are none."""
    spec = job.spec
    needed = {"spec.minClients": min_clients(spec), "spec.roundPolicy.minReports": min_reports(spec)}
    settings = [f"{name}: {available}" for name, count in needed.items() if count > available]
    if not has_external(job) or not settings or not available:
        return ""
    if traits(spec).needs_all_sites:
        remedy = "to go on without one, start a new job that does not list it"
        return f"strategy {algorithm_name(spec)} needs all sites; {remedy}"
    secure = secure_aggregation(client_privacy(spec))
    if secure is not None and available < secure.min_parties:
        return f"the job continues when they return; secure aggregation needs {secure.min_parties} parties"
    return f"the job continues when they return; a new job with {' and '.join(settings)} would go on without them"


def missing_clients(context: Context) -> str:
    """Return a message about up to three clients that are not ready, starting with reasons that can be fixed."""
    pods = context.pods
    until = context.pods.released_until
    problems = {index: problem for (role, index), problem in pods.not_ready.items() if role is PodRole.CLIENT}

    def rank(index: int) -> tuple[bool, bool, int]:
        problem = problems[index]
        is_healthy = problem.message in ORDINARY
        return not problem.is_actionable, is_healthy, index

    lines = [f"{pod_title(context.job, index)}: {problems[index].message}" for index in sorted(problems, key=rank)]
    parts = [shortened(lines, most=3, separator="; ")]
    unfit = (Reason.IMAGE_PULL_FAILED, Reason.UNSCHEDULABLE)  # for the image and the requests of real GPUs
    groups = (client_group(context.job, index) for index, problem in problems.items() if problem.reason in unfit)
    if any(group.gpus and group.device is not Device.CPU for group in groups):
        parts.append("if the GPUs are fake, set device: CPU in the client group")
    if until is not None:
        when = "a lost client is replaced" if until == END_OF_TIME else f"{until:%Y-%m-%dT%H:%M:%SZ}"
        parts.append(f"the pods of the others are released until {when}")
    return "; ".join(filter(None, parts))


def without_pods(context: Context, status: FederatedJobStatus, reason: Reason, message: str) -> FederatedJobStatus:
    """Return the status of a job whose pods are all released."""
    status = with_counts(context, status, ready=0, lost=0, lost_indices=(), silent=None)
    status = status.model_copy(update={"gpus": count_gpus(context), "aggregator": None, "half_placed": None})
    for kind in (ConditionType.CLIENTS_READY, ConditionType.AGGREGATOR_READY):
        status = set_condition(status, kind, reason, message, holds=False, now=context.now)
    return status


def with_counts(context: Context, status: FederatedJobStatus, **fields: object) -> FederatedJobStatus:
    """Return the status with new counts of clients."""
    clients = status.clients.model_copy(update={"desired": num_clients(context.spec), **fields})
    return status.model_copy(update={"clients": clients})


def aggregator_status(job: FederatedJob, pod: PodView | None) -> AggregatorStatus | None:
    """Return the status of a single aggregator, given its newest pod."""
    if pod is None:
        return None
    name = pod_name(job.metadata.name, pod.role, pod.index, pod.ordinal)
    return AggregatorStatus(leader=name, uid=pod.incarnation, replicas=1 if pod.phase is PodPhase.READY else 0)


def unanswered_call(context: Context, aggregator: PodView) -> CallFailure | None:
    """Return the failure of a call to an aggregator that has had no answer for a while, if there is one."""
    read_state_key = ReadState(pod=aggregator).key
    for key, failure in context.seen.failures.items():
        # `ReportFailure` and `ListReplaced` may never be repeated, so their failures could outlast the outage.
        may_be_stale = key.startswith(("failure/", "replaced/"))
        if may_be_stale or failure.incarnation != aggregator.incarnation:
            continue
        # An error code is an answer, which is reported with the round. A refusal to tell the state belongs to no
        # round, so it counts here.
        is_unanswered = failure.code is None or key == read_state_key
        if is_unanswered and context.now - failure.since >= UNREACHABLE_AFTER:
            return failure
    return None
