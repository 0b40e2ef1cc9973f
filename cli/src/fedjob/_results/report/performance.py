"""Metrics by site, and the ROC and calibration curves, without the small counts that they could give away."""

from collections.abc import Mapping, Sequence
from itertools import accumulate
from typing import Final

from fedjob._results.report.characteristics import min_cell, rare_outcomes
from fedjob._results.report.document import RiskGroup, RocPoint
from fedjob._results.report.suppression import merged, with_cover
from fedjob_protocol.aggregator_api import ClientEvaluation
from fedjob_protocol.scores import Bin, bins
from fedjob_protocol.sums import from_fixed
from fedjob_protocol.tables.summary import SurveyedSite

RISK_GROUPS: Final = 10
_RATES: Final = frozenset({"sensitivity", "specificity"})
"""With the accuracy, they tell how many rows each class has."""
_BY_CLASS: Final = _RATES | {"auc", "concordance"}


def overall_metrics(
    metrics: Mapping[str, float], rows: int | None, sums: Mapping[str, int], least: int
) -> dict[str, float]:
    """Return the metrics over all sites that rest on enough rows."""
    if rows is not None and 0 < rows < least:
        return {}
    is_rare = any(0 < from_fixed(sums.get(name, 0)) < least for name in ("yes", "no"))
    return {name: value for name, value in metrics.items() if not (is_rare and name in _BY_CLASS)}


def site_metrics(
    evaluations: Mapping[str, ClientEvaluation], sites: Sequence[SurveyedSite], *, is_binary: bool
) -> dict[str, dict[str, float]]:
    """Return the metrics of each site that rest on enough rows; rounded, as a fraction tells its denominator."""
    least = min_cell(sites)
    sizes = {name: item.examples for name, item in evaluations.items() if item.examples}
    few = with_cover([name for name, size in sizes.items() if size < least], sizes)
    rare = rare_outcomes(sites)
    if is_binary:
        rare |= {name for name, item in evaluations.items() if item.metrics and _has_rare_class(item, least)}
    covered = with_cover(rare, sizes)
    found = {}
    for site, item in evaluations.items():
        hidden = item.metrics if site in few else _BY_CLASS if site in rare else _RATES if site in covered else ()
        found[site] = {
            name: round(value, 3) if abs(value) >= 0.1 else float(f"{value:.3g}")
            for name, value in item.metrics.items()
            if name not in hidden
        }
    return found


def _has_rare_class(item: ClientEvaluation, least: int) -> bool:
    """Work out the size of the classes as a reader could. A site that withholds a rate may have a rare one."""
    if not item.metrics.keys() >= _RATES:
        return True
    sensitivity, specificity = item.metrics["sensitivity"], item.metrics["specificity"]
    if sensitivity == specificity or "accuracy" not in item.metrics or not item.examples:
        return False
    share = (item.metrics["accuracy"] - specificity) / (sensitivity - specificity)
    return min(share, 1 - share) * item.examples < least - 0.5


def curves(sums: Mapping[str, int], least: int) -> tuple[tuple[RocPoint, ...], tuple[RiskGroup, ...]]:
    """Return ROC and calibration. Each risk group is made of whole steps of the ROC, so no difference is small."""

    def is_enough(item: Bin) -> bool:
        return not any(0 < round(count) < least for count in (item.yes, item.rows - item.yes))

    steps = merged(bins(sums), is_enough)
    yes = list(accumulate((item.yes for item in steps), initial=0.0))
    no = list(accumulate((item.rows - item.yes for item in steps), initial=0.0))
    if len(steps) < 2 or not yes[-1] or not no[-1]:
        return (), ()
    roc = (
        RocPoint(specificity=cleared / no[-1], sensitivity=1 - missed / yes[-1])
        for missed, cleared in zip(yes, no, strict=True)
    )
    groups = (
        RiskGroup(rows=round(item.rows), predicted=item.expected / item.rows, observed=item.yes / item.rows)
        for item in merged(steps, lambda item: item.rows * RISK_GROUPS >= yes[-1] + no[-1])
    )
    return tuple(roc), tuple(groups)
