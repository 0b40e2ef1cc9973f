"""Judge the rounds that a site has kept, and arrange the result for its people. Pure.

With ``training.localBaseline`` and secure aggregation, each evaluation leaves a file at the site that compares the
federated model with the one that the site has trained alone. ``fedjob-client compare`` turns these into a `Comparison`.
"""

import math
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple, Self

from fedjob_client._baseline.kept import KeptRound
from fedjob_protocol._records.baseline_verdict import LOST, Finding, caveats, verdict
from fedjob_protocol._records.local_baseline import Baseline, ComparedMetric, Confusions, Interval, Rocs
from fedjob_protocol._storage.text_table import aligned
from fedjob_protocol.wire import Answer

MAX_SHOWN_ROUNDS: Final = 20
MODELS: Final = ("federated", "alone")


class Point(Answer):
    """The deciding metric of both models after one round."""

    round: int
    federated: float
    alone: float


class Comparison(Answer):
    """A site's comparison of the federated model with its own, at the last evaluation."""

    job: str
    job_uid: str
    site: str
    round: int
    digest: str
    verdict: Finding
    metric: str | None
    problem: str | None
    rounds_alone: int | None
    warning: str | None
    metrics: dict[str, ComparedMetric]
    classes: tuple[str, ...]
    confusion: Confusions | None
    roc: Rocs | None
    history: tuple[Point, ...]
    caveats: tuple[str, ...]

    @classmethod
    def of(cls, rounds: Sequence[KeptRound]) -> Self:
        """Judge the last of some rounds."""
        last = rounds[-1]
        state_beginnings = {kept.since for kept in rounds} - {None}
        has_lost_state = len(state_beginnings) > 1
        baseline = Baseline(problem=LOST) if has_lost_state and last.baseline.metrics else last.baseline
        finding, metric = verdict(baseline, last.goal, generates_text=last.generates_text)
        num_classes = len(baseline.confusion.alone) if baseline.confusion else 0
        warning = None
        if 0 < baseline.rounds < last.round:
            warning = (
                f"The site's own model has only {baseline.rounds} of {last.round} rounds. If the site trained for the "
                "job in others, it has lost its state, and the comparison favours the federated model."
            )
        return cls(
            **{name: getattr(last, name) for name in ("job", "job_uid", "site", "round", "digest")},
            **{name: getattr(baseline, name) for name in ("problem", "metrics", "confusion", "roc")},
            verdict=finding,
            metric=metric,
            rounds_alone=baseline.rounds or None,
            warning=warning,
            classes=last.classes if len(last.classes) == num_classes else tuple(map(str, range(num_classes))),
            history=tuple(_learning_curve(rounds, metric)) if metric and last.trains else (),
            caveats=tuple(caveats("examples", has_examples=last.has_examples, trains=last.trains)),
        )

    @property
    def summary(self) -> str:
        """The verdict in one line."""
        fewer = f", with only {self.rounds_alone} of them alone" if self.warning else ""
        return f"{self.verdict} ({self.metric or self.problem}) after round {self.round}{fewer}"


def _learning_curve(rounds: Sequence[KeptRound], metric: str) -> Iterator[Point]:
    for kept in rounds:
        if values := kept.baseline.metrics.get(metric):
            yield Point(round=kept.round, federated=values.federated, alone=values.alone)


class TextTable(NamedTuple):
    """Figures as text."""

    title: str
    rows: list[list[str]]
    """The first one is the head."""


def figure_tables(comparison: Comparison) -> Iterator[TextTable]:
    """Yield the metrics and the confusion matrices."""
    if comparison.metrics:
        rows = [
            [
                name,
                _ranged(item.federated, item.federated_interval),
                _ranged(item.alone, item.alone_interval),
                _ranged(item.federated - item.alone, item.difference_interval),
            ]
            for name, item in comparison.metrics.items()
        ]
        yield TextTable("Metrics, with 95 % intervals", [["metric", *MODELS, "federated - alone"], *rows])
    if matrices := comparison.confusion:
        note = ""
        if matrices.min_cell > 1:
            note = f" (- is below {matrices.min_cell}; the others are rounded to its multiples)"
        for model in MODELS:
            rows = [
                [name, *("-" if count is None else str(count) for count in row)]
                for name, row in zip(comparison.classes, getattr(matrices, model), strict=True)
            ]
            yield TextTable(f"Confusion matrix, {model}{note}", [["true \\ predicted", *comparison.classes], *rows])


def curve_tables(comparison: Comparison) -> Iterator[TextTable]:
    """Yield the curves, for a place that cannot draw them."""
    if len(comparison.history) > 1:
        stride = math.ceil(len(comparison.history) / MAX_SHOWN_ROUNDS)
        points = reversed(comparison.history[::-stride])  # counted from the end, so that the last round is shown
        rows = [[str(point.round), f"{point.federated:.4g}", f"{point.alone:.4g}"] for point in points]
        yield TextTable(f"Learning curves: {comparison.metric}", [["round", *MODELS], *rows])
    if comparison.roc:
        for model in MODELS:
            rows = [[f"{false:.3f}", f"{true:.3f}"] for false, true in getattr(comparison.roc, model)]
            yield TextTable(f"ROC curve, {model}", [["1 - specificity", "sensitivity"], *rows])


def as_lines(comparison: Comparison) -> Iterator[str]:
    """Yield everything for a terminal."""
    yield f"Job {comparison.job}, at {comparison.site}: {comparison.summary}"
    if comparison.warning:
        yield comparison.warning
    yield f"Federated model: {comparison.digest}"
    for title, rows in (*figure_tables(comparison), *curve_tables(comparison)):
        yield from ("", title)
        yield from (f"  {line}" for line in aligned(rows))
    if comparison.metrics:
        for line in comparison.caveats:
            yield from ("", line)


def _ranged(value: float, interval: Interval | None) -> str:
    if not interval:
        return f"{value:.3g}"
    low, high = interval
    return f"{value:.3g} ({low:.3g} to {high:.3g})"
