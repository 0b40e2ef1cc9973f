"""The Prometheus metrics of a client's process. Each label has a fixed list of values, so the series stay few."""

from functools import partial
from typing import Final

from prometheus_client import Counter, Histogram

from fedjob_client._tasks.machine import ENDED
from fedjob_protocol._http.metrics import ModelMetrics, program_registry
from fedjob_protocol._messages.client_api import EvaluationState

PREFIX: Final = "fedjob_client"
BUCKETS: Final = (0.01, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 150, 300, 600, 1800, 3600, 7200)
"""Upper bounds in seconds, from toy models to trainings of hours."""


class MetricsRecorder:
    """Metrics of one client, in a separate registry."""

    def __init__(self) -> None:
        registry = program_registry(PREFIX)
        self.registry = registry
        counter = partial(Counter, namespace=PREFIX, registry=registry)
        histogram = partial(Histogram, namespace=PREFIX, registry=registry, buckets=BUCKETS)
        self.training_seconds = histogram(
            "training_seconds",
            "Seconds of each training, from the model in memory to the update ready to be sent, or to its failure.",
        )
        self.trainings = counter("trainings", "Trainings that ended.", ["backend"])
        self.model = ModelMetrics(f"{PREFIX}_metric", "Metrics of the last training.", registry)
        self.tasks = counter("tasks", "Tasks by how they ended.", ["outcome"])
        self.evaluations = counter("evaluations", "Evaluations by how they ended.", ["outcome"])
        self.evaluation_seconds = histogram("evaluation_seconds", "Seconds of each successful evaluation.")
        self.received_bytes = counter("received_bytes", "Bytes of models fetched.")
        self.sent_bytes = counter("sent_bytes", "Bytes of updates that were accepted.")
        # Create each series now, so that it is shown from the start, as 0.
        for backend in ("cpu", "gpu"):
            self.trainings.labels(backend=backend)
        for state in sorted(ENDED):
            self.tasks.labels(outcome=state.value)
        for outcome in (EvaluationState.DONE, EvaluationState.FAILED):
            self.evaluations.labels(outcome=outcome.value)
