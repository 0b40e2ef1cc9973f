"""Judge metrics by their names."""

import re
from collections import Counter
from collections.abc import Iterable

from fedjob_protocol.wire import MAX_METRICS


def foremost(names: Iterable[str], first: str | None = None) -> list[str]:
    """Return the names that fit into a message. Numbered series, such as the cells of a matrix, give way to others."""
    given = list(names)
    if len(given) <= MAX_METRICS:
        return given
    series = {name: re.sub(r"\d+", "#", name) for name in given}
    sizes = Counter(series.values())

    def rank(name: str) -> tuple[bool, int, bool]:
        return name != first, sizes[series[name]], not (is_loss(name) or name == "accuracy")

    return sorted(given, key=rank)[:MAX_METRICS]


def is_loss(name: str) -> bool:
    """Return whether a metric is a loss, such as ``loss`` or ``eval_loss``."""
    return re.search(r"(^|[^a-z])loss$", name.lower()) is not None
