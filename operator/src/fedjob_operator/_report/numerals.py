"""Figures as a journal prints them."""

import math
from typing import Final

from fedjob_operator._report.document import HIDDEN, Coefficient
from fedjob_protocol._schemas.study_result import HypothesisTest

METRIC_TITLES: Final = {
    "auc": "AUC",
    "concordance": "Concordance",
    "r2": "R²",
    "rmse": "RMSE",
    "accuracy": "Accuracy",
    "sensitivity": "Sensitivity",
    "specificity": "Specificity",
    "loss": "Loss",
}


def number_text(value: float, decimals: int) -> str:
    """Format a number; one that these decimals would lose gets two digits."""
    is_plain = value == 0 or 10.0**-decimals <= abs(value) < 1e9
    return (f"{value:,.{decimals}f}" if is_plain else f"{value:.2g}").replace("-", "\N{MINUS SIGN}").replace("inf", "∞")


def short_text(value: float, decimals: int | None = None) -> str:
    """Format a number without closing zeros; by default to four digits."""
    if decimals is None:
        decimals = max(0, 3 - math.floor(math.log10(abs(value) or 1)))
    text = number_text(value, decimals)
    return text.rstrip("0").rstrip(".") if "." in text and "e" not in text else text


def count_text(count: int | None) -> str:
    """Format a count that may be hidden."""
    return "\N{EN DASH}" if count is None else f"{count:,}"


def statistic_text(test: HypothesisTest) -> str:
    """Format the statistic of a test, with its degrees of freedom."""
    degrees = ", ".join(str(each) for each in (test.degrees_of_freedom, test.residual_degrees_of_freedom) if each)
    return f"{'F' if test.method == 'F' else 'χ²'}({degrees}) = {test.statistic:.2f}"


def p_clause(p: float) -> str:
    """Format a p value within a sentence."""
    return "p < 0.001" if p < 0.001 else f"p = {p_text(p)}"


def p_text(p: float | None) -> str:
    """Format a p value."""
    return "" if p is None else "<0.001" if p < 0.001 else f"{p:.3f}"


def effect_text(item: Coefficient, ratio: str | None) -> str:
    """Format an estimate and its interval, with enough decimals to tell them apart."""
    if item.estimate is None:
        return "hidden" if item.reason == HIDDEN else "not estimable"
    values = [value for value in (item.estimate, item.low, item.high) if value is not None]
    if ratio:
        values = [math.exp(value) if value < 700 else math.inf for value in values]
    span = values[2] - values[1] if len(values) > 1 else min(abs(item.estimate), abs(values[0]))
    needed = 1 - math.floor(math.log10(span)) if 0 < span < math.inf else 0
    estimate, *interval = (number_text(value, min(max(needed, 2), 7)) for value in values)
    return f"{estimate} ({' to '.join(interval)})" if interval else estimate
