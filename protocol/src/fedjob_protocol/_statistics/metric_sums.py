"""Turn a client's evaluation into a vector of integers, so that a secure sum shows only the mean over all clients.

A client with accuracy 0.8 on 50 examples adds 40, in fixed point, to ``mean/accuracy`` and 50 to ``weight/accuracy``.
If the metric is not finite, it adds 1 to ``lost/accuracy`` instead. ``sum/…`` holds the sums behind built-in metrics,
``pooled`` counts the clients that have these, and ``clients`` counts all. A party announces the names of its custom
metrics first, so that all vectors have one layout.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from fractions import Fraction
from typing import Final, NamedTuple

from fedjob_protocol._messages.client_api import EvaluationView, non_finite_metrics
from fedjob_protocol._numerics.scores import NAMES, pooled_metrics
from fedjob_protocol._numerics.sums import LARGEST, ONE, to_fixed
from fedjob_protocol._privacy.secure_api import Ready
from fedjob_protocol._privacy.settings import MIN_PARTIES
from fedjob_protocol.wire import MAX_METRICS

USUAL: Final = ("accuracy", "auc", "concordance", "loss", "r2", "rmse", "sensitivity", "specificity")
"""Metrics that are in every vector. That a site lacks one would tell something, such as that it has only one class."""
_SUMS: Final = tuple(f"sum/{name}" for name in sorted(NAMES))


class MetricTotals(NamedTuple):
    """The evaluation by all clients."""

    metrics: dict[str, float]
    sums: dict[str, int] | None
    not_finite: list[str]
    """Metrics that are not finite at some client."""


def metric_figures(view: EvaluationView) -> dict[str, int]:
    """Return one client's part of the vector."""
    weight = 1 if view.examples is None else view.examples
    figures = {"clients": min(weight, 1)}
    for name in non_finite_metrics(view.message):
        figures[f"lost/{name}"] = min(weight, 1)  # a client without examples does not spoil the metric
    for name, value in view.metrics.items():
        if abs(value) * weight <= LARGEST:
            figures |= {f"mean/{name}": to_fixed(Fraction(value) * weight), f"weight/{name}": weight}
        else:
            figures[f"lost/{name}"] = 1
    if view.sums and view.sums.keys() <= NAMES:
        figures["pooled"] = figures["clients"]
        figures |= {f"sum/{name}": total for name, total in view.sums.items()}
    return figures


def own_names(figures: Iterable[str]) -> tuple[str, ...]:
    """Return the custom metrics among the entries of a party's vector, which it has to announce."""
    names = {entry.partition("/")[2] for entry in figures if entry.startswith(("mean/", "lost/"))}
    return tuple(sorted(names.difference(USUAL)))[:MAX_METRICS]


def metric_layout(roster: Iterable[Ready]) -> list[str]:
    """Return the entries of the vector in order, given the announcements of all parties.

    A metric that too few parties have is left out, since its mean would reveal their values.
    """
    announced = (set(party.names).difference(USUAL) for party in roster if party.has_examples)
    parties_by_metric = Counter(name for names in announced for name in names)
    custom_metrics = sorted(name for name, parties in parties_by_metric.items() if parties >= MIN_PARTIES)
    entries = ["clients", "pooled"]
    for name in (*USUAL, *custom_metrics[:MAX_METRICS]):
        entries += [f"mean/{name}", f"weight/{name}", f"lost/{name}"]
    return [*entries, *_SUMS]


def metric_totals(totals: Mapping[str, int]) -> MetricTotals:
    """Return the means weighted by examples; metrics over all examples replace them, if every client has their sums."""
    nonzero = {name: total for name, total in totals.items() if total}

    def entries_of(prefix: str) -> dict[str, int]:
        return {name.removeprefix(prefix): total for name, total in nonzero.items() if name.startswith(prefix)}

    not_finite = sorted(entries_of("lost/"))
    means = {}
    for name, weight in entries_of("weight/").items():
        if weight > 0 and name not in not_finite:
            means[name] = totals[f"mean/{name}"] / (weight * ONE)
    all_have_sums = 0 < totals["pooled"] == totals["clients"]
    if not all_have_sums:
        return MetricTotals(metrics=means, sums=None, not_finite=not_finite)
    sums = {name: totals[f"sum/{name}"] for name in _with_zeros(entries_of("sum/"))}
    return MetricTotals(means | pooled_metrics(sums), sums, not_finite)


def _with_zeros(names: Iterable[str]) -> list[str]:
    """Return the names of the sums that are not zero, and of the companions that were computed with them.

    In the vector, a sum of zero looks like an absent one. But if ``yes`` is 50, a ``trueYes`` of 0 is a real result.
    """
    companions = {"rows": ("loss",), "yes": ("trueYes", "correct"), "no": ("trueNo", "correct"), "yy": ("y",)}
    return sorted({computed for name in names for computed in (name, *companions.get(name, ()))})
