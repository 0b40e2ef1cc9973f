"""Explain the state of a job, for `fedjob describe`, the live page and the error of a failed run.

A `Description` has the *cause* of the state and a *remedy*, the next step with its commands. `description` derives both
from the status alone. `describe_source` adds what only a cluster shows, such as a pod's problems or a lost operator.
The timeline lists the job's conditions, rounds and failures by time. A *target* is the job as commands name it, and
replaces ``NAME`` in a remedy.
"""

import math
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import Final

from fedjob._cluster.evidence import missing_operator, telling_log
from fedjob._cluster.job import ClusterJob
from fedjob._cluster.unreported import Unreported, program_title, read_unreported
from fedjob._errors import FedjobError
from fedjob._federation.findings import by_finding
from fedjob._local.folder import RunFolder
from fedjob._observer import warn
from fedjob._results.disruptions import with_disruptions
from fedjob._results.edits import edit_lines
from fedjob._results.progress import client_list, recovery_line, rounded, seconds_left, slow_round, training_lines
from fedjob._results.remedies import remedy_for, root_cause
from fedjob._results.source import Source
from fedjob._results.utilization import utilization_lines
from fedjob._results.workload import export_of
from fedjob._tables import with_spelt_levels
from fedjob_operator._api.kept_models import kept_digests, rounds_in_words
from fedjob_operator._api.resolve import algorithm_name, group_size, nodes_of, rounds_text, yields_model
from fedjob_operator._api.results import folder_text
from fedjob_operator._api.status import FederatedJobStatus, Summary, training_end
from fedjob_operator._api.types import ConditionStatus, ConditionType, Document, Phase, ResultsState
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.diagnostics.local_baseline import baseline_line
from fedjob_operator._core.scheduling.disruptions import stop_message, stop_verdict
from fedjob_operator._core.state.clients import clients_per_pod, indexed_title
from fedjob_operator._core.state.conditions import is_finished
from fedjob_operator._core.state.result import resulting_model
from fedjob_operator._report.privacy import privacy_line
from fedjob_protocol._codes.reasons import HEALTHY, Reason
from fedjob_protocol._federation.jobs import Verdict
from fedjob_protocol._runtime.process import utc_now
from fedjob_protocol.aggregator_api import LoggedFailure

UNSEEN_AFTER: Final = timedelta(seconds=20)
"""Time for the operator to react to a new job."""
_WAITING: Final = re.compile(r"waiting for (?:\S+ \()?client (\d+)\b(?!,)")
"""The one client that a round waits for."""
MAX_ALIKE: Final = 5
"""Failures of one kind and attempt that get a line each."""
WITH_CLIENTS: Final = frozenset({Phase.STARTING, Phase.RUNNING, Phase.WAITING_FOR_CLIENTS})
"""The phases in which a job needs its clients."""
_UNEXPLAINED: Final = frozenset({Reason.WAITING_FOR_CLIENTS, Reason.AGGREGATOR_STARTING, Reason.ROUND_IN_PROGRESS})
"""The reasons that say that a job waits, but not why."""
_NEXT: Final = {
    Phase.COMPLETE: "Download the model: `fedjob model pull NAME`.",
    Phase.SUSPENDED: "Continue: `fedjob resume NAME`.",
    Phase.SUSPENDING: "Continue: `fedjob resume NAME`.",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Moment:
    """One line of a job's timeline."""

    at: datetime
    text: str
    is_warning: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Description:
    """State, cause and next step of a job."""

    state: str
    """The phase, or `Interrupted`."""
    reason: str | None
    """One of the [reasons](reasons.md)."""
    cause: str
    """The cause in words."""
    remedy: str
    """Next step, with its commands; may be empty."""
    seconds_left: float | None
    """Estimated time until the last round is committed."""
    warnings: tuple[str, ...] = ()
    """Differences between the tables of the sites, and warnings about the result and the pods."""
    log: tuple[str, ...] = ()
    """Last log lines of the container that has failed, or that the job waits for."""


def description(
    job: FederatedJob, target: str, now: datetime, *, is_running: bool = True, continuation: str = ""
) -> Description:
    """Explain a job.

    Args:
        job: The job.
        target: How commands name it, with the option for its namespace if it needs one.
        now: The time.
        is_running: False for a run on this machine that no process is running.
        continuation: Command that continues the run, if it is interrupted or has failed.
    """
    status = job.status
    state = str(status.phase)
    reason = status.reason
    cause = _cause(job)
    remedy = remedy_for(job, reason, cause, target)
    if not is_finished(status) and not is_running:
        state = "Interrupted"
        reason = None
        cause = f"nothing runs this job; {max(status.rounds.committed, 0)} rounds are kept"
        remedy = ""
    elif status.observed_generation is None and now - (job.metadata.creation_timestamp or now) > UNSEEN_AFTER:
        cause = "no operator has read this job"
        remedy = "Find out why: `fedjob doctor`."
    elif slow := slow_round(status, now):
        cause = f"{cause}; {slow}"
        remedy = remedy or _slow_remedy(job, target, now)
    elif not remedy:
        remedy = _next_step(job, target)
    if is_running and _needs_clients(job):
        cause, remedy = with_disruptions(job, cause, remedy)
    is_worth_a_report = bool(status.survey or status.local_baseline)
    if is_worth_a_report and status.phase is Phase.COMPLETE and "fedjob report" not in remedy:
        remedy = f"Write the report: `fedjob report {target}`. {remedy}".strip()
    has_stopped_early = state == "Interrupted" or status.phase is Phase.FAILED
    if continuation and has_stopped_early:
        remedy = f"{remedy} Continue: `{continuation}`.".strip()
    return Description(
        state=state,
        reason=reason,
        cause=cause,
        remedy=remedy,
        seconds_left=seconds_left(job) if is_running and not slow_round(status, now) else None,
        warnings=tuple(_warnings(job, target)),
    )


def _warnings(job: FederatedJob, target: str) -> Iterator[str]:
    status = job.status
    tables = status.survey or status.columns
    if tables:
        yield from tables.warnings
    for warning in status.warnings or ():
        yield warning.message
    if status.federation and status.federation.message:
        yield status.federation.message
    for reason, problem in _pod_problems(job):
        yield f"{problem.rstrip('.')}. {remedy_for(job, reason, problem, target)}"


def _cause(job: FederatedJob) -> str:
    """Return the job's message. If an open round waits for a client's container, add which one."""
    message = job.status.message or ""
    clients = job.status.condition(ConditionType.CLIENTS_READY)
    if clients is None or root_cause(job.status.reason, message) is not Reason.ROUND_IN_PROGRESS:
        return message
    is_held_up = root_cause(clients.reason, clients.message) is Reason.WAITING_FOR_CONTAINER
    return f"{message}; {clients.message}" if is_held_up else message


def _next_step(job: FederatedJob, target: str) -> str:
    """Return the command that usually follows in a job's phase, if nothing is wrong."""
    is_complete = job.status.phase is Phase.COMPLETE
    if is_complete and not yields_model(job.spec):
        return ""
    step = _NEXT.get(job.status.phase, "")
    folder = export_of(job).suggested_folder(job)
    has_personal_layers = bool(job.spec.model.exclude)
    if folder and not has_personal_layers:
        step = step.replace("model pull NAME", f"model pull NAME --format {folder.format}")
    return step.replace("NAME", target)


def _is_on_cluster(job: FederatedJob) -> bool:
    return job.status.images is not None  # a run on this machine has no container images


def _slow_remedy(job: FederatedJob, target: str, now: datetime) -> str:
    """Return the next step for a round that is slow for no known reason."""
    current = job.status.current_round
    waiting = _WAITING.search(job.status.message or "")
    deadline = current.deadline if current else None
    if _is_on_cluster(job) and deadline and now - deadline > UNSEEN_AFTER:
        return "No operator has reacted to the deadline. Find out why: `fedjob doctor`."
    if all(group.external for group in job.spec.client_groups):  # their logs are not here
        return "Ask the sites that the round waits for to read their client's log."
    index = f" --index {waiting[1]}" if waiting else ""
    return f"See what the client does: `fedjob logs {target} --role client{index}`."


def _pod_problems(job: FederatedJob) -> Iterator[tuple[Reason, str]]:
    """Yield the problems of pods that do not stop a job on a cluster."""
    status = job.status
    if (gpu_use := status.condition(ConditionType.GPUS_USED)) and gpu_use.reason == Reason.GPU_UNUSED:
        yield Reason.GPU_UNUSED, gpu_use.message
    clients = status.condition(ConditionType.CLIENTS_READY) if _needs_clients(job) else None
    if clients and clients.reason == Reason.CLIENTS_READY:
        _ready_count, _, missing = clients.message.partition("; ")
        if missing:
            yield Reason.WAITING_FOR_CLIENTS, missing
    if _is_on_cluster(job) and status.recent_rounds:
        row = status.recent_rounds[-1]
        if "the evaluator" in (row.evaluation_problem or ""):
            yield Reason.EVALUATION_FAILED, f"round {row.number}: {row.evaluation_problem}"
    oldest_commit = status.recent_rounds[0].committed_at if status.recent_rounds else None
    failed_pods = [pod for pod in status.stopped_pods or () if pod.is_failure and pod.reason in set(Reason)]
    if failed_pods:
        pod = failed_pods[-1]
        is_shown = pod.message in f"{status.message} {clients.message if clients else ''}"
        is_recent = oldest_commit is None or pod.stopped_at >= oldest_commit
        if is_recent and not is_shown and not is_finished(status):
            yield Reason(pod.reason), f"{program_title(job, pod.role, pod.index)}: {pod.reason}: {pod.message}"


def describe_source(
    source: Source, job: FederatedJob, *, is_running: bool | None = None, reads_log: bool = True
) -> Description:
    """Explain a job as it is now, with what a cluster shows beyond its status: its pods, claims, operator and log."""
    is_running = source.is_running() if is_running is None else is_running
    described = description(job, source.target, utc_now(), is_running=is_running, continuation=source.continuation())
    if isinstance(source, RunFolder):
        return replace(described, warnings=tuple(with_spelt_levels(described.warnings, source, job)))
    is_held_up = described.reason not in HEALTHY or bool(slow_round(job.status, utc_now()))
    problems = read_unreported(source, job, utc_now(), is_held_up=is_held_up)
    described = with_unreported(job, source.target, described, problems)
    if reads_log and (described.reason not in HEALTHY or problems or any(_pod_problems(job))):
        described = replace(described, log=telling_log(source, job, _whole_text(described)))
    return _with_operator(source, job, described)


def _whole_text(described: Description) -> str:
    return "; ".join((described.cause, *described.warnings))


def with_unreported(job: FederatedJob, target: str, described: Description, problems: list[Unreported]) -> Description:
    """Add the problems that the status lacks, one for each reason. One becomes the cause if the status knows none."""
    for problem in problems:
        is_mentioned = f": {problem.reason}: " in _whole_text(described)
        if is_mentioned:
            continue
        text = f"{problem.subject}: {problem.reason}: {problem.message}"
        remedy = remedy_for(job, problem.reason, text, target)
        if root_cause(described.reason, described.cause) in _UNEXPLAINED:
            described = replace(described, cause=f"{described.cause}; {text}", remedy=remedy)
        else:
            described = replace(described, warnings=(*described.warnings, f"{text.rstrip('.')}. {remedy}"))
    return described


def _with_operator(source: ClusterJob, job: FederatedJob, described: Description) -> Description:
    """Put a missing operator first in a description: without it, the status is out of date."""
    if not (operator := missing_operator(source, job)):
        return described
    message = job.status.message or ""
    cause = f"no operator is running; its last report: {message}" if message else "no operator is running"
    remedy = f"{operator.remedy}; then run `fedjob doctor`. {remedy_for(job, described.reason, message, source.target)}"
    return replace(described, cause=cause, remedy=remedy.strip(), seconds_left=None)


def read_timeline(source: Source, job: FederatedJob) -> list[Moment]:
    """Return the timeline of a job, without starting an aggregator for it."""
    failures: list[LoggedFailure] = []
    if isinstance(source, RunFolder):
        try:
            failures = source.failures(job)
        except FedjobError as error:
            warn(f"fedjob: {error.message}")
    return timeline(job, failures, source.events(job))


def timeline(job: FederatedJob, failures: Iterable[LoggedFailure], events: Iterable[Document]) -> list[Moment]:
    """Return the timeline of a job, oldest first.

    Args:
        job: The job.
        failures: Failures of its clients.
        events: Kubernetes Events about it.
    """
    status = job.status
    moments = []
    if job.metadata.creation_timestamp:
        moments.append(Moment(at=job.metadata.creation_timestamp, text="created"))
    moments += [
        Moment(at=item.last_transition_time, text=f"{item.type}{': ' if item.message else ''}{item.message}")
        for item in status.conditions
        if item.status is ConditionStatus.TRUE and item.type != ConditionType.PROGRESSING  # shown as the cause
    ]
    for row in status.recent_rounds:
        if row.committed_at:
            metrics = "".join(f", {metric.name} {rounded(metric.value)}" for metric in row.metrics)
            moments.append(Moment(at=row.committed_at, text=f"round {row.number} committed{metrics}"))
    moments += _recovery_moments(status)
    moments += _failure_moments(job, failures)
    holder = "pod" if _is_on_cluster(job) else "process"
    for pod in status.ended_pods or ():
        title = program_title(job, pod.role, pod.index)
        text = f"pod {pod.ordinal} of {title} failed and was deleted: {pod.reason}: {pod.message}"
        moments.append(Moment(at=pod.ended_at, text=text, is_warning=True))
    told = {(pod.role, pod.index, pod.ordinal) for pod in status.ended_pods or ()}
    for stop in status.stopped_pods or ():
        if (stop.role, stop.index, stop.ordinal) in told:
            continue
        text = f"{program_title(job, stop.role, stop.index)} lost its {holder}: {stop.reason}: {stop.message}"
        text += f" ({stop_verdict(stop)})"
        moments.append(Moment(at=stop.stopped_at, text=text, is_warning=True))
    moments += [moment for event in events if (moment := _event_moment(event)) and not _repeats_stop(job, event)]
    return sorted(moments, key=lambda moment: moment.at)


def _recovery_moments(status: FederatedJobStatus) -> Iterator[Moment]:
    """Yield the return to an earlier model, after the round whose model has diverged."""
    recovery = status.divergence.recovery if status.divergence else None
    for row in status.recent_rounds:
        if recovery and row.number == recovery.round - 1 and row.committed_at:
            yield Moment(at=row.committed_at, text=recovery_line(status) or "", is_warning=True)


def _repeats_stop(job: FederatedJob, event: Document) -> bool:
    return any(event.get("message") == stop_message(stop) for stop in job.status.stopped_pods or ())


def _failure_moments(job: FederatedJob, failures: Iterable[LoggedFailure]) -> Iterator[Moment]:
    """Yield a line for each failure, or one for the many clients that failed alike in an attempt."""
    alike: dict[tuple[int, int, str], list[LoggedFailure]] = {}
    for failure in failures:
        alike.setdefault((failure.round, failure.attempt, failure.reason), []).append(failure)
    for same in alike.values():
        is_many = len(same) > MAX_ALIKE
        shown = same[:1] if is_many else same
        others = f" and {len(same) - 1} more" if is_many else ""
        for failure in shown:
            client = indexed_title(job, failure.client)
            text = f"{client}{others} failed in round {failure.round}: {failure.reason}: {failure.message}"
            yield Moment(at=failure.at, text=text, is_warning=True)


def _event_moment(event: Document) -> Moment | None:
    """Return the line for a Kubernetes Event; ``None`` if its time cannot be read."""
    try:
        at = datetime.fromisoformat(event.get("lastTimestamp") or event["eventTime"])
    except (KeyError, TypeError, ValueError):
        return None
    text = f"{event.get('reason')}: {event.get('message')}"
    return Moment(at=at, text=text, is_warning=event.get("type") != "Normal")


def hosts(job: FederatedJob) -> str:
    """Say how many hosts each group has, and how many clients they hold; empty if there are none."""
    groups = job.spec.client_groups
    parts = []
    for group in groups:
        size = group_size(group)
        per_host = min(clients_per_pod(group), size)
        if per_host > 1:
            name = f"{group.name}: " if len(groups) > 1 else ""
            bound = "up to " if size % per_host else ""
            parts.append(f"{name}{math.ceil(size / per_host)} with {bound}{per_host} clients each")
    return "; ".join(parts)


def _nodes(job: FederatedJob) -> str:
    """Say which groups have clients with several nodes; empty if none has."""
    groups = (group for group in job.spec.client_groups if nodes_of(group) > 1)
    return "; ".join(f"{nodes_of(group)} for each client of {group.name}" for group in groups)


def _verdicts(job: FederatedJob) -> list[str]:
    """Return a line for each verdict of the sites of a federation."""
    sites = job.status.federation.sites if job.status.federation else ()
    pairs = []
    for site in sites:
        verdict = site.verdict or "not asked yet"
        if site.verdict == Verdict.APPROVED and site.waits_for:
            verdict += f", waits for {site.waits_for}"
        pairs.append((site.name, f"{verdict}: {site.message}" if site.message else verdict))
    return [f"{names}: {verdict}" for verdict, names in by_finding(pairs).items()]


def results_line(job: FederatedJob) -> str:
    """Name the folder of a job's results, and say so if they are not there; empty without a destination."""
    results = job.status.results
    if results is None:
        return ""
    if results.state is ResultsState.WRITTEN:
        return folder_text(results)
    return f"{folder_text(results)} (not written{'' if is_finished(job.status) else ' yet'})"


def _needs_clients(job: FederatedJob) -> bool:
    return job.status.phase in WITH_CLIENTS and training_end(job.status) is None


def _best(status: FederatedJobStatus) -> str:
    if status.best is None:
        return ""
    title = "best" if status.best_by_objective else "lowest loss"
    since = f", compared from round {status.choice.since} on" if status.choice and status.choice.since else ""
    return f" ({title}: {rounded(status.best.value)} in round {status.best.round}{since})"


def facts(job: FederatedJob, described: Description) -> list[tuple[str, str]]:
    """Return the lines of a description, each with its title; some are empty."""
    status = job.status
    summary = status.summary or Summary()
    left = "" if described.seconds_left is None else f", about {timedelta(seconds=round(described.seconds_left))} left"
    lost = f"; lost: {client_list(job, status.clients.lost_indices)}" if status.clients.lost_indices else ""
    if silent := [entry.client for entry in status.clients.silent or ()]:
        lost += f"; silent: {client_list(job, silent)}"
    result = resulting_model(job)
    kept = sorted(kept_digests(status.kept_models))
    state = described.state
    if described.reason not in {None, state}:
        state += f" ({described.reason})"
    strategy = algorithm_name(job.spec)
    update_type = job.spec.training.update_type
    return [
        ("job", job.metadata.name),
        ("state", state),
        ("cause", described.cause),
        ("next", described.remedy),
        ("strategy", "" if strategy == "FedAvg" else strategy),
        ("updates", f"rounded to {update_type}" if update_type else ""),
        ("rounds", f"{summary.rounds or rounds_text(job.spec, 0)}{left}"),
        *(("edit", line) for line in edit_lines(job)),
        ("metric", summary.metric and f"{summary.metric}{_best(status)}"),
        ("initial", ", ".join(f"{metric.name} {rounded(metric.value)}" for metric in status.initial_metrics or ())),
        ("helped", baseline_line(job)),
        ("privacy", privacy_line(job)),
        ("clients", f"{summary.clients} ready{lost}" if _needs_clients(job) and described.reason else ""),
        *(("training", line) for line in training_lines(job) if described.state == Phase.RUNNING),
        *(("sites", line) for line in _verdicts(job)),
        ("hosts", hosts(job)),
        ("nodes", _nodes(job)),
        ("GPUs", summary.gpus),
        *utilization_lines(job),
        (
            "model" if yields_model(job.spec) else "digest",
            f"round {result.round}, {result.digest}" if result else "",
        ),
        ("kept", rounds_in_words(kept) if kept else ""),
        ("results", results_line(job)),
        *(("warning", warning) for warning in described.warnings),
        *(("log", line) for line in described.log),
    ]
