"""Prometheus metrics of the operator, served on a separate port.

A metric with a job's name as a label disappears when that job ends; that of its GPUs, when it holds none any more.
"""

from collections import Counter as Tally
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from prometheus_client import CollectorRegistry, Counter, Histogram
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector
from typing_extensions import override

from fedjob_operator._api.status_pods import Gpus
from fedjob_operator._api.types import Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.diagnostics.round_time import Activity
from fedjob_operator._core.state.conditions import is_finished
from fedjob_operator._core.state.observed import PodPhase, PodRole, PodView

MAX_JOB_METRICS: Final = 10
"""Maximum number of metrics of one job's model."""
PASS_BUCKETS: Final = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)

COUNTERS: Final = CollectorRegistry()
PASS_DURATIONS: Final = Histogram(
    "fedjob_pass_seconds",
    "Duration of a reconciliation in seconds, including the status write.",
    registry=COUNTERS,
    buckets=PASS_BUCKETS,
)
WRITES: Final = Counter("fedjob_status_writes", "Status writes by result.", ["result"], registry=COUNTERS)
REQUESTS: Final = Counter(
    "fedjob_api_requests", "Requests to the API server by verb and status.", ["verb", "code"], registry=COUNTERS
)
ROUNDS: Final = Counter("fedjob_rounds_committed", "Committed rounds.", registry=COUNTERS)
EVENTS: Final = Counter("fedjob_events", "Kubernetes Events by result.", ["result"], registry=COUNTERS)
RESTARTS: Final = Counter(
    "fedjob_job_tasks_restarted", "Restarts of a job's reconcile loop after an unexpected error.", registry=COUNTERS
)


@dataclass(eq=False, kw_only=True)
class OperatorMetrics(Collector):
    """The operator's metrics; the thread that serves them counts jobs and pods at each scrape."""

    pods: Callable[[], Iterable[PodView]]
    phases: Callable[[], Iterable[tuple[str, Phase]]]
    """Returns namespace and phase of each job."""
    jobs: Callable[[], Iterable[FederatedJob]]
    """Returns the jobs that this operator runs."""
    is_leading: Callable[[], bool]

    def __post_init__(self) -> None:
        self.registry = CollectorRegistry()
        self.registry.register(COUNTERS)
        self.registry.register(self)

    @override
    def collect(self) -> Iterator[Metric]:
        jobs = GaugeMetricFamily("fedjob_jobs", "Jobs by namespace and phase.", labels=["namespace", "phase"])
        phases = Tally(self.phases())
        for namespace in sorted({namespace for namespace, _ in phases}):
            for phase in Phase:
                jobs.add_metric([namespace, phase.value], phases[namespace, phase])
        yield jobs
        pods = GaugeMetricFamily(
            "fedjob_pods", "Pods of the jobs that this operator runs, by role and phase.", labels=["role", "phase"]
        )
        states = Tally((pod.role, pod.phase) for pod in self.pods())
        for role in PodRole:
            for state in PodPhase:
                pods.add_metric([role.value, state.value], states[role, state])
        yield pods
        all_jobs = list(self.jobs())
        yield from _per_job_metrics(all_jobs)
        yield from _utilization_metrics(all_jobs)
        leading = int(self.is_leading())
        yield GaugeMetricFamily("fedjob_leading", "1 if this operator runs the jobs, otherwise 0.", value=leading)


def _per_job_metrics(all_jobs: list[FederatedJob]) -> Iterator[GaugeMetricFamily]:
    """Yield the metrics of unfinished jobs, and the GPUs that finished ones still hold."""
    unfinished = [job for job in all_jobs if not is_finished(job.status)]
    labels = ["namespace", "job_name"]  # Prometheus itself uses the label "job"
    info = GaugeMetricFamily(
        "fedjob_job_info", "Always 1; phase and reason are labels.", labels=[*labels, "phase", "reason"]
    )
    metric = GaugeMetricFamily(
        "fedjob_job_metric", "Metrics of the newest evaluated model.", labels=[*labels, "metric"]
    )
    for job in unfinished:
        meta = job.metadata
        status = job.status
        label_values = [meta.namespace, meta.name]
        info.add_metric([*label_values, status.phase, status.reason or ""], 1)
        for item in status.metrics[:MAX_JOB_METRICS]:
            metric.add_metric([*label_values, item.name], item.value)
    yield from (info, metric)

    def gauge(name: str, meaning: str, value: Callable[[FederatedJob], float]) -> GaugeMetricFamily:
        family = GaugeMetricFamily(f"fedjob_job_{name}", meaning, labels=labels)
        for job in unfinished:
            family.add_metric([job.metadata.namespace, job.metadata.name], value(job))
        return family

    yield gauge("rounds_committed", "Committed rounds of the job.", lambda job: max(job.status.rounds.committed, 0))
    yield gauge("rounds", "Rounds in the job's spec.", lambda job: job.spec.rounds)
    yield gauge("clients_ready", "Clients of the job that are ready to train.", lambda job: job.status.clients.ready)
    yield gauge("clients", "Clients in the job's spec.", lambda job: job.status.clients.desired)
    held = gauge("gpus_held", "GPUs of the job's scheduled pods.", lambda job: (job.status.gpus or Gpus()).held)
    for job in all_jobs:
        if is_finished(job.status) and job.status.gpus and job.status.gpus.held:
            held.add_metric([job.metadata.namespace, job.metadata.name], job.status.gpus.held)
    yield held
    meaning = "GPUs of the job's pods that are not scheduled yet."
    yield gauge("gpus_waiting", meaning, lambda job: (job.status.gpus or Gpus()).waiting)
    meaning = "Time of the last committed round; before round 0, the job's creation."
    yield gauge("last_round_timestamp_seconds", meaning, _last_round_time)


def _utilization_metrics(all_jobs: list[FederatedJob]) -> Iterator[Metric]:
    """Yield the use of the clients' time in the unfinished jobs for which it is known."""
    labels = ["namespace", "job_name"]
    meaning = "Share of the time of the job's client pods that went into training; absent if it is unknown."
    busy = GaugeMetricFamily("fedjob_job_busy_ratio", meaning, labels=labels)
    meaning = "Always 1; the largest cause of the clients' waiting is a label."
    cause = GaugeMetricFamily("fedjob_job_waiting_info", meaning, labels=[*labels, "cause"])
    meaning = "Seconds of the job's client pods, by training and the causes of waiting. They grow with each commit."
    seconds = CounterMetricFamily("fedjob_job_client_seconds", meaning, labels=[*labels, "activity"])
    for job in all_jobs:
        use = job.status.utilization
        if use is None or use.busy is None or is_finished(job.status):
            continue
        label_values = [job.metadata.namespace, job.metadata.name]
        busy.add_metric(label_values, use.busy)
        if use.cause:
            cause.add_metric([*label_values, use.cause], 1)
        known = {wait.cause: wait.seconds for wait in use.waits} | {Activity.TRAINING.value: use.training_seconds}
        for activity in Activity:  # a series that appears only later would hide its first increase
            seconds.add_metric([*label_values, activity.value], known.get(activity.value, 0.0))
    yield from (busy, cause, seconds)


def _last_round_time(job: FederatedJob) -> float:
    rounds = job.status.recent_rounds
    committed_at = rounds[-1].committed_at if rounds else None
    last = committed_at or job.metadata.creation_timestamp
    return last.timestamp() if last else 0.0
