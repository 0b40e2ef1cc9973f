"""Judge a site's comparison of the federated model with the one it trained alone: in the report, or at the site.

With ``training.localBaseline``, a site measures both models on its held-out examples. For each metric it may have a 95
% interval of the difference, federated less alone. An AUC with the interval (0.01, 0.05) makes the federated model
better, unless another deciding metric clearly says the opposite. With (-0.01, 0.05) there is no clear difference.
"""

from collections.abc import Iterator, Mapping
from enum import StrEnum
from typing import Final, NamedTuple

from fedjob_protocol._codes.metric_names import is_loss
from fedjob_protocol._records.local_baseline import Baseline, ComparedMetric, Goal

LOST: Final = "it lost its state during the job, so its own model has had less training"
"""The reason why a site cannot be compared, if it has lost the model that it was training alone."""
_MAIN: Final = ("auc", "accuracy", "concordance", "loss")
"""The metrics that decide, in the order of preference. Sensitivity and specificity only trade against each other."""


class Finding(StrEnum):
    """The answer to whether federating has helped one site."""

    FEDERATED = "federated better"
    ALONE = "alone better"
    MIXED = "metrics disagree"
    UNCLEAR = "no clear difference"
    UNTESTED = "no interval to judge by"
    MISSING = "not compared"


class Judged(NamedTuple):
    """A finding, and the metric that it rests on."""

    finding: Finding
    metric: str | None = None


def verdict(baseline: Baseline | None, goal: Goal | None, *, generates_text: bool) -> Judged:
    """Judge by the most preferred metric that has an interval. Only an interval without 0 names a winner.

    The order of preference, led by the job's ``goal``, does not depend on the values, so it favours neither model.
    """
    if baseline is None or not baseline.metrics:
        return Judged(Finding.MISSING)
    signs = _signs(baseline.metrics, goal, generates_text=generates_text)
    leads = {name: _lead(baseline.metrics[name], sign) for name, sign in signs.items()}
    tested = {name: lead for name, lead in leads.items() if lead is not None}
    if not tested:
        by_preference = [*signs, *baseline.metrics]
        return Judged(Finding.UNTESTED, by_preference[0])
    metric, lead = next(iter(tested.items()))
    if lead == 0:
        return Judged(Finding.UNCLEAR, metric)
    is_contradicted = -lead in tested.values()
    if is_contradicted:
        return Judged(Finding.MIXED, metric)
    return Judged(Finding.FEDERATED if lead > 0 else Finding.ALONE, metric)


def _signs(metrics: Mapping[str, ComparedMetric], goal: Goal | None, *, generates_text: bool) -> dict[str, int]:
    """Return the metrics that can decide, in the order of preference: with 1 if higher is better, otherwise -1."""
    signs: dict[str, int] = {}
    if goal and goal.metric in metrics:
        signs[goal.metric] = 1 if goal.is_higher_better else -1
    known = ("loss",) if generates_text else _MAIN
    for name in (*known, *sorted(filter(is_loss, metrics))):
        if name in metrics:
            signs.setdefault(name, -1 if is_loss(name) else 1)
    return signs


def _lead(metric: ComparedMetric, sign: int) -> int | None:
    """Return 1 if the federated model is clearly better, -1 if the other is, 0 if neither; ``None`` if untested."""
    if metric.difference_interval is None:
        return None
    low, high = metric.difference_interval
    is_higher = low > 0
    is_lower = high < 0
    return sign * (int(is_higher) - int(is_lower))


def caveats(unit: str, *, has_examples: bool, trains: bool) -> Iterator[str]:
    """Yield the limits of a verdict, the gravest first.

    Args:
        unit: The word for the examples, such as ``rows``.
        has_examples: True for images and texts.
        trains: False for a regression that is fitted from sums, without epochs.
    """
    yield (
        f"Each site is measured on its own held-out {unit}, which are like those that it trains on. If the sites "
        "differ, for example in their classes, that favours the model trained alone: it is never tested on what its "
        "site lacks. The comparison does not say how either model does elsewhere."
    )
    yield (
        f"A model is called better only if the 95 % interval of the paired difference excludes 0. The intervals cover "
        f"the choice of the held-out {unit}, not that of the seed, and are not adjusted for the number of sites. "
        "“No clear difference” does not mean that the models are equally good."
    )
    if not has_examples:
        yield f"The intervals take the {unit} to be independent; with several of one patient they are too narrow."
    if not trains:
        yield (
            "Alone, a site fits the same regression to its own training rows, without the columns that are constant "
            "or collinear there. Both models use the coding and the filled-in values of all sites."
        )
        return
    yield (
        "Alone, a site starts from the same model, and has the same epochs, batches, learning rates and seeds, once "
        "for each round in which it trains. Other settings, or stopping earlier, might serve it better."
    )
