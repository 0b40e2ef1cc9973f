"""The reference page of the Prometheus metrics."""

from collections.abc import Sequence
from typing import Final

from prometheus_client import CollectorRegistry
from prometheus_client.metrics_core import Metric

from fedjob._cluster.doctor import SMALL_JOB
from fedjob_aggregator._metrics import MetricsRecorder as AggregatorRecorder
from fedjob_client._tasks.metrics import MetricsRecorder as ClientRecorder
from fedjob_operator._adapters.metrics import EVENTS, REQUESTS, WRITES, OperatorMetrics
from fedjob_operator._api.status_models import Metric as Value
from fedjob_operator._api.status_rounds import Utilization
from fedjob_operator._api.types import Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from generator.markdown import code, page, table

OWN: Final = "fedjob_"
"""Prefix of our metrics. The others are standard process metrics."""
LABELS_OF_BUCKETS: Final = frozenset({"le"})


def metrics() -> str:
    """Return the page of all metrics."""
    registries = {
        "fedjob-operator": _operator(),
        "fedjob-aggregator": AggregatorRecorder().registry,
        "fedjob-client": ClientRecorder().registry,
    }
    blocks = [block for program, registry in registries.items() for block in (f"## {program}", _figures(registry))]
    return page(
        "Metrics",
        "This page lists the Prometheus metrics of the operator, the aggregators and the clients. [Monitoring and "
        "alerts](../operate/monitoring.md) shows how to collect them. For the metrics of a model, such as its "
        "accuracy, see [Evaluation](../training/jobs.md).",
        "On a cluster, every pod serves its metrics with HTTPS at `:9090/metrics`. Elsewhere, set `--metrics-port`. "
        "No token is required. On Linux, there are also the standard metrics of a process, such as "
        "`process_resident_memory_bytes`.",
        "The operator has metrics for each unfinished job. The metrics of aggregators and clients have no label for "
        "the job, so the Helm chart's PodMonitor adds the labels `job_name`, `role` and `index`.",
        *blocks,
    )


def _operator() -> CollectorRegistry:
    """Return the operator's registry, with every label seen once."""
    job = FederatedJob.from_document(SMALL_JOB)
    use = Utilization(busy=0.5, cause="SlowerClients")
    status = job.status.model_copy(update={"metrics": (Value(name="accuracy", value=0.5),), "utilization": use})
    figures = OperatorMetrics(
        pods=tuple,
        phases=lambda: [("lab", Phase.RUNNING)],
        jobs=lambda: [job.model_copy(update={"status": status})],
        is_leading=lambda: False,
    )
    REQUESTS.labels("get", "200")
    WRITES.labels("written")
    EVENTS.labels("written")
    return figures.registry


def _figures(registry: CollectorRegistry) -> str:
    own = sorted((metric for metric in registry.collect() if metric.name.startswith(OWN)), key=lambda each: each.name)
    return table(("name", "type", "labels", "meaning"), map(_row, own))


def _row(metric: Metric) -> Sequence[str]:
    values: dict[str, list[str]] = {}
    for sample in metric.samples:
        for label, value in sample.labels.items():
            if label not in LABELS_OF_BUCKETS and value not in values.setdefault(label, []):
                values[label].append(value)
    name = f"{metric.name}_total" if metric.type == "counter" else metric.name
    return code(name), metric.type, ", ".join(map(code, values)), metric.documentation
