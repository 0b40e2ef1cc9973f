"""Figures as a journal prints them."""

import math

from fedjob._results.report.document import HIDDEN, Coefficient


def number_text(value: float, decimals: int) -> str:
    """Format a number; one that these decimals would lose gets two digits."""
    is_plain = value == 0 or 10.0**-decimals <= abs(value) < 1e9
    return (f"{value:,.{decimals}f}" if is_plain else f"{value:.2g}").replace("-", "\N{MINUS SIGN}").replace("inf", "∞")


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
