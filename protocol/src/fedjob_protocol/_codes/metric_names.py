"""Rules for the metrics of users' trainers, of which only the names are known: which to keep, and which are losses."""

import re
from collections import Counter
from collections.abc import Iterable, Mapping

from fedjob_protocol.wire import MAX_METRICS


def foremost(names: Iterable[str], first: str | None = None) -> list[str]:
    """Return the names that fit into a message. If there are too many, choose the most important, led by ``first``.

    Names that differ only in their numbers form a *series*, such as ``cell_0_0`` and ``cell_0_1``. The longest series
    is dropped first.
    """
    all_names = list(names)
    if len(all_names) <= MAX_METRICS:
        return all_names
    series = {name: re.sub(r"\d+", "#", name) for name in all_names}
    series_lengths = Counter(series.values())

    def rank(name: str) -> tuple[bool, int, bool]:
        is_standard = is_loss(name) or name == "accuracy"
        return name != first, series_lengths[series[name]], not is_standard  # False sorts before True

    return sorted(all_names, key=rank)[:MAX_METRICS]


def is_loss(name: str) -> bool:
    """Return whether a metric is a loss, such as ``loss`` or ``eval_loss``."""
    return re.search(r"(^|[^a-z])loss$", name.lower()) is not None


def training_loss(metrics: Mapping[str, object]) -> float | None:
    """Return the loss on the training examples among the metrics of a training, if it has a usual name."""
    for name in ("loss", "train_loss", "train/loss", "training_loss"):
        if isinstance(value := metrics.get(name), int | float):
            return float(value)
    return None
