"""Choose the metrics that a report shows, overall and by site.

A metric can reveal a count: if a model predicts no event among 100 rows, an accuracy of 0.97 means 3 events. So
metrics are left out wherever they would give a count below ``min_count``, or one that Table 1, the description of the
training rows, hides. A round's *sums* are the totals behind its overall metrics, such as the rows of each class.
"""

import math
from collections.abc import Collection, Mapping, Sequence
from collections.abc import Set as AbstractSet
from typing import Final, NamedTuple, TypeVar

from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.suppression import is_small, min_cell, with_cover
from fedjob_protocol._numerics.sums import from_fixed
from fedjob_protocol._tables.summary import SurveyedSite
from fedjob_protocol.aggregator_api import ClientEvaluation, RoundRecord

MAX_ROUNDS: Final = 50
"""The most rounds in a table or curve of metrics by round."""
_HARMLESS_METRICS: Final = frozenset({"auc", "concordance", "r2", "rmse"})
"""The metrics that reveal the size of no class once they are rounded."""

Point = TypeVar("Point")


class HiddenClasses(NamedTuple):
    """The sizes of classes among the training rows that Table 1 hides. A report without that table hides none."""

    in_total: bool = False
    """True if it hides the size of some class over all sites."""
    at_sites: AbstractSet[str] = frozenset()
    """The sites at which it hides one, be it only as a cover."""
    rare_at: AbstractSet[str] = frozenset()
    """The sites at which few or no rows have some class."""


def overall_figures(results: JobResults, hidden: HiddenClasses) -> tuple[dict[str, float], Mapping[str, int]]:
    """Return the overall metrics of the final model and their sums, as far as they may be shown."""
    final = results.final
    sites = results.survey.sites
    sums = final.sums or {}
    metrics = overall_metrics(final.metrics or {}, final.evaluation_examples, sums, min_cell(sites))
    is_on_training_rows = bool(sites) and results.is_apparent
    if is_on_training_rows and _would_reveal_table_one(sites, hidden, evaluated=final.evaluation_examples or 0):
        harmless = {name: rounded(value) for name, value in metrics.items() if name in _HARMLESS_METRICS}
        return harmless, {}
    return metrics, sums


def _would_reveal_table_one(sites: Sequence[SurveyedSite], hidden: HiddenClasses, evaluated: int) -> bool:
    """Return whether the classes of ``evaluated`` training rows give a count that Table 1 hides."""
    if hidden.in_total:
        return True
    # A reader who subtracts the evaluated rows from Table 1 gets the classes of the sites that sent no metrics.
    not_evaluated = sum(site.summary.rows for site in sites) - evaluated
    if not_evaluated == 0:
        return False
    return is_small(not_evaluated, min_cell(sites)) or bool(hidden.at_sites)


def overall_metrics(
    metrics: Mapping[str, float], rows: int | None, sums: Mapping[str, int], min_count: int
) -> dict[str, float]:
    """Return the metrics over all sites, or none if the rows or one of two classes are few."""
    positives = from_fixed(sums.get("yes", 0))  # sums are stored as fixed-point integers
    negatives = from_fixed(sums.get("no", 0))
    counts = [rows or 0, positives, negatives]
    if any(is_small(count, min_count) for count in counts):
        return {}
    return dict(metrics)


def round_metrics(record: RoundRecord, names: Collection[str], min_count: int) -> dict[str, float]:
    """Return a round's overall metrics for a curve; ``names`` are those that are shown for the final model."""
    metrics = overall_metrics(record.metrics or {}, record.evaluation_examples, record.sums or {}, min_count)
    return {name: rounded(value) for name, value in metrics.items() if name in names}


def evenly_spaced(points: Sequence[Point], limit: int = MAX_ROUNDS) -> tuple[Point, ...]:
    """Return at most ``limit`` points at equal distances, in their order and ending with the last."""
    step = max(math.ceil(len(points) / limit), 1)
    return tuple(reversed(points[::-step]))


def site_metrics(
    evaluations: Mapping[str, ClientEvaluation],
    sites: Sequence[SurveyedSite],
    classes: HiddenClasses,
    *,
    is_binary: bool,
) -> dict[str, dict[str, float]]:
    """Return the metrics by the name of each site. A site with few rows of some class gets none."""
    min_count = min_cell(sites)
    sent = {name: evaluation for name, evaluation in evaluations.items() if evaluation.metrics}
    sizes = {name: evaluation.examples for name, evaluation in sent.items() if evaluation.examples}

    sensitive = {name for name, size in sizes.items() if size < min_count}
    sensitive |= classes.rare_at & sent.keys()
    if is_binary:
        sensitive |= {name for name, evaluation in sent.items() if _has_rare_class(evaluation, min_count)}
    is_survival = bool(sites and sites[0].summary.time)
    if is_survival:  # a site with few events withholds its concordance
        sensitive |= {name for name, evaluation in sent.items() if "concordance" not in evaluation.metrics}

    hidden = sensitive | (classes.at_sites & sent.keys())
    # The overall metrics less those of all other sites would reveal the sensitive ones. So hide one more as a cover.
    has_cover = hidden != sensitive
    if not has_cover:
        hidden = with_cover(sensitive, sizes)

    shown: dict[str, dict[str, float]] = {}
    for site, evaluation in evaluations.items():
        if site in hidden:
            shown[site] = {}
        else:
            shown[site] = {name: rounded(value) for name, value in evaluation.metrics.items()}
    return shown


def _has_rare_class(evaluation: ClientEvaluation, min_count: int) -> bool:
    """Work out the sizes of a site's two classes, as a reader could.

    If a share s of the rows is positive, the accuracy is s · sensitivity + (1 - s) · specificity, which gives s.
    """
    sensitivity = evaluation.metrics.get("sensitivity")
    specificity = evaluation.metrics.get("specificity")
    accuracy = evaluation.metrics.get("accuracy")
    if sensitivity is None or specificity is None:  # a site withholds the rate of a rare class
        return True
    if sensitivity == specificity or accuracy is None or not evaluation.examples:
        return False
    positive_share = (accuracy - specificity) / (sensitivity - specificity)
    smaller_class = min(positive_share, 1 - positive_share) * evaluation.examples
    return smaller_class < min_count - 0.5  # as if rounded to whole rows


def rounded(value: float) -> float:
    """Round a metric as the report prints it, so that it is rounded once. An exact fraction reveals its denominator."""
    if abs(value) >= 0.001:
        return round(value, 3)
    return float(f"{value:.2g}")
