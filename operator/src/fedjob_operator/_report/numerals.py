"""Format numbers as a journal prints them, for a report's templates and for the estimates on a terminal."""

import math
from typing import Final

from fedjob_operator._report.document import DRAWN, HIDDEN, Coefficient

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
    """Format a number. One that is too small for these decimals, or is 1e9 or more, gets two significant digits."""
    is_plain = value == 0 or 10.0**-decimals <= abs(value) < 1e9
    separator = "," if abs(value) >= 1e4 else ""  # four digits may be a year
    text = f"{value:{separator}.{decimals}f}" if is_plain else f"{value:.2g}"
    return text.replace("-", "\N{MINUS SIGN}").replace("inf", "∞")


def short_text(value: float, decimals: int | None = None) -> str:
    """Format a number without trailing zeros; by default to four significant digits."""
    if decimals is None:
        exponent = math.floor(math.log10(abs(value))) if value else 0
        decimals = max(0, 3 - exponent)
    text = number_text(value, decimals)
    if "." in text and "e" not in text:
        return text.rstrip("0").rstrip(".")
    return text


def count_text(count: int | None) -> str:
    """Format a count that may be hidden."""
    return "\N{EN DASH}" if count is None else f"{count:,}"


def decimals_for_spread(mean: float, deviation: float) -> int:
    """Return the decimals for a mean in a table: enough for two digits of a third of the standard deviation.

    A deviation of 12 gives one decimal. More digits would reveal the mean's denominator, which may be a hidden count.
    """
    width = deviation
    if not width:  # all values are equal
        width = abs(mean) or 1
    return max(0, 1 - math.floor(math.log10(width / 3)))


def p_clause(p: float) -> str:
    """Format a p value within a sentence."""
    return "p < 0.001" if p < 0.001 else f"p = {p_text(p)}"


def p_text(p: float | None) -> str:
    """Format a p value."""
    if p is None:
        return ""
    return "<0.001" if p < 0.001 else f"{p:.3f}"


def effect_text(coefficient: Coefficient, ratio: str | None) -> str:
    """Format an estimate as in "1.52 (1.10 to 2.09)". With the name of a ``ratio``, it is exponentiated first."""
    if coefficient.estimate is None:
        return {HIDDEN: "hidden", DRAWN: DRAWN}.get(coefficient.reason or "", "not estimable")

    def scaled(value: float) -> float:
        if not ratio:
            return value
        return math.exp(value) if value < 700 else math.inf  # exp overflows near 710

    estimate = scaled(coefficient.estimate)
    if coefficient.low is None or coefficient.high is None:
        # A ratio needs enough decimals to differ both from 1 and from 0.
        distance = min(abs(coefficient.estimate), abs(estimate))
        return number_text(estimate, _decimals_to_show(distance))
    low = scaled(coefficient.low)
    high = scaled(coefficient.high)
    decimals = _decimals_to_show(high - low)
    return f"{number_text(estimate, decimals)} ({_limit_text(low, decimals)} to {_limit_text(high, decimals)})"


def _limit_text(limit: float, decimals: int) -> str:
    """Format the limit of an interval. One that is just beside 0 gets further decimals rather than an exponent."""
    if 1e-7 <= abs(limit) < min(1e-4, 10.0**-decimals):
        decimals = _decimals_to_show(abs(limit))
    return number_text(limit, decimals)


def _decimals_to_show(distance: float) -> int:
    """Return the decimals that show two digits of a distance, but from 2 to 7."""
    if not 0 < distance < math.inf:
        return 2
    needed = 1 - math.floor(math.log10(distance))
    return min(max(needed, 2), 7)
