"""The aggregator's Prometheus metrics. Label values come from fixed lists, so the number of series is bounded."""

import shutil
from functools import partial
from pathlib import Path
from typing import Final

from prometheus_client import Counter, Gauge, Histogram

from fedjob_protocol._codes.errors import ErrorCode
from fedjob_protocol._http.metrics import ModelMetrics, program_registry
from fedjob_protocol.aggregator_api import Verdict

PREFIX: Final = "fedjob_aggregator"
ROUND_BUCKETS: Final = (0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 150, 300, 600, 1800, 3600, 7200)
"""Upper bounds in seconds: from the rounds of toy models to those of hours."""
COMMIT_BUCKETS: Final = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30)
"""Upper bounds in seconds."""


class MetricsRecorder:
    """The metrics of one aggregator, in a registry of their own. The service of rounds updates them."""

    def __init__(self) -> None:
        registry = program_registry(PREFIX)
        self.registry = registry
        counter = partial(Counter, namespace=PREFIX, registry=registry)
        gauge = partial(Gauge, namespace=PREFIX, registry=registry)
        histogram = partial(Histogram, namespace=PREFIX, registry=registry)
        self.rounds = counter("rounds_committed", "Committed rounds, without the initial model.")
        self.committed_round = gauge("committed_round", "The last committed round; -1 before the initial model.")
        self.round_seconds = histogram(
            "round_seconds",
            "Seconds from the opening of a round's attempt to its durable commit.",
            buckets=ROUND_BUCKETS,
        )
        self.commit_seconds = histogram("commit_seconds", "Seconds to write the checkpoint.", buckets=COMMIT_BUCKETS)
        self.commits_failed = counter("commits_failed", "Failed commits; each is retried.")
        self.accepted = counter("updates_accepted", "Updates that were verified and added to a round's sums.")
        self.refused = counter("updates_refused", "Refused uploads, by the error code of the response.", ["code"])
        for code in ErrorCode:
            self.refused.labels(code)  # creates the series, so that it shows 0 before the first refusal
        self.judged = counter("updates_judged", "Rejected or adjusted updates, by verdict.", ["verdict"])
        for verdict in Verdict:
            self.judged.labels(verdict)
        self.received_bytes = counter("received_bytes", "Bytes of uploads received, including refused ones.")
        self.model = ModelMetrics(f"{PREFIX}_metric", "Metrics of the newest evaluated model.", registry)
        self._disk_free = gauge("disk_free_bytes", "Free bytes of the disk with the models.")
        self._disk_total = gauge("disk_total_bytes", "Size of the disk with the models.")
        self.open_uploads = gauge("open_uploads", "Uploads in progress or waiting.")

    def watch_disk(self, folder: Path) -> None:
        """Show the space of a folder's disk."""
        self._disk_free.set_function(lambda: shutil.disk_usage(folder).free)
        self._disk_total.set_function(lambda: shutil.disk_usage(folder).total)
