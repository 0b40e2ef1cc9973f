"""Metrics by site, and the ROC and calibration curves, without the small counts that they could give away."""

import math
from collections.abc import Mapping, Sequence
from itertools import accumulate
from typing import Final

from fedjob_operator._report.characteristics import min_cell, outcome_of, rare_outcomes
from fedjob_operator._report.document import RiskGroup, RocPoint
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.suppression import merged, with_cover
from fedjob_protocol._numerics.distributions import critical_value
from fedjob_protocol._numerics.scores import Bin, bins
from fedjob_protocol._numerics.sums import from_fixed
from fedjob_protocol._tables.summary import Outcome, SurveyedSite
from fedjob_protocol.aggregator_api import ClientEvaluation

RISK_GROUPS: Final = 10
_RATES: Final = frozenset({"sensitivity", "specificity"})
"""With the accuracy, they tell how many rows each class has."""
_WITHOUT_COUNTS: Final = frozenset({"auc", "concordance", "r2", "rmse"})
"""Once they are rounded, these tell the size of no class."""


def overall_figures(study: JobResults) -> tuple[dict[str, float], Mapping[str, int]]:
    """Return the overall metrics, and the sums for the curves, as far as they tell no count that Table 1 hides."""
    final, sites, least = study.final, study.survey.sites, min_cell(study.survey.sites)
    metrics = overall_metrics(final.metrics or {}, final.evaluation_examples, final.sums or {}, least)
    if sites and study.is_apparent:
        lacking = sum(site.summary.rows for site in sites) - (final.evaluation_examples or 0)
        has_secret = any(row.overall.count is None for row in outcome_of(sites, is_evaluated=True).levels)
        if has_secret or 0 < lacking < least or (lacking and _hidden_outcomes(sites)):
            return {name: rounded(value) for name, value in metrics.items() if name in _WITHOUT_COUNTS}, {}
    return metrics, final.sums or {}


def overall_metrics(
    metrics: Mapping[str, float], rows: int | None, sums: Mapping[str, int], least: int
) -> dict[str, float]:
    """Return the metrics over all sites that rest on enough rows."""
    counts = [rows or 0, *(from_fixed(sums.get(name, 0)) for name in ("yes", "no"))]
    return {} if any(0 < count < least for count in counts) else dict(metrics)


def site_metrics(
    evaluations: Mapping[str, ClientEvaluation], sites: Sequence[SurveyedSite], *, is_binary: bool
) -> dict[str, dict[str, float]]:
    """Return the metrics of each site that has enough rows of each class.

    The others get none: if a model predicts no event, its accuracy and its loss count the events.
    """
    least, told = min_cell(sites), {name: item for name, item in evaluations.items() if item.metrics}
    sizes = {name: item.examples for name, item in told.items() if item.examples}
    rare = {name for name, size in sizes.items() if size < least} | (rare_outcomes(sites) & told.keys())
    if is_binary:
        rare |= {name for name, item in told.items() if _has_rare_class(item, least)}
    if sites and sites[0].summary.time:  # a site with few events withholds it
        rare |= {name for name, item in told.items() if "concordance" not in item.metrics}
    hidden = rare | (_hidden_outcomes(sites) & told.keys())
    hidden = with_cover(rare, sizes) if hidden == rare else hidden
    return {
        site: {name: rounded(value) for name, value in item.metrics.items() if site not in hidden}
        for site, item in evaluations.items()
    }


def _hidden_outcomes(sites: Sequence[SurveyedSite]) -> set[str]:
    """Return the sites whose outcome Table 1 hides."""
    if not sites or (sites[0].summary.design.data_set and sites[0].summary.design.outcome is Outcome.NONE):
        return set()
    outcome = outcome_of(sites, is_evaluated=True)
    cells = (pair for row in filter(None, (outcome.numbers, *outcome.levels)) for pair in row.sites.items())
    return {site for site, cell in cells if cell.count is None and cell.mean is None}


def rounded(value: float) -> float:
    """Round a metric, as a fraction tells its denominator."""
    return round(value, 3) if abs(value) >= 0.1 else float(f"{value:.3g}")


def _has_rare_class(item: ClientEvaluation, least: int) -> bool:
    """Work out the size of the classes as a reader could. A site that withholds a rate may have a rare one."""
    if not item.metrics.keys() >= _RATES:
        return True
    sensitivity, specificity = item.metrics["sensitivity"], item.metrics["specificity"]
    if sensitivity == specificity or "accuracy" not in item.metrics or not item.examples:
        return False
    share = (item.metrics["accuracy"] - specificity) / (sensitivity - specificity)
    return min(share, 1 - share) * item.examples < least - 0.5


def auc_interval(auc: float | None, sums: Mapping[str, int]) -> tuple[float, float] | None:
    """Return the 95 % interval of DeLong et al., Biometrics 44, 1988; predictions in one bin count as tied."""
    groups = bins(sums)
    yes, no = [item.yes for item in groups], [item.rows - item.yes for item in groups]
    if auc is None or min(sum(yes), sum(no)) < 2:
        return None
    margin = critical_value(None) * math.sqrt(_placement_variance(yes, no) + _placement_variance(no, yes))
    return (max(auc - margin, 0.0), min(auc + margin, 1.0)) if margin > 1e-9 else None


def _placement_variance(own: Sequence[float], others: Sequence[float]) -> float:
    """Return the variance of the mean share of the other class that lies below a row of this one."""
    shares = [(upto - tied / 2) / sum(others) for upto, tied in zip(accumulate(others), others, strict=True)]
    pairs, rows = [*zip(own, shares, strict=True)], sum(own)
    mean = sum(count * share for count, share in pairs) / rows
    return sum(count * (share - mean) ** 2 for count, share in pairs) / (rows - 1) / rows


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
