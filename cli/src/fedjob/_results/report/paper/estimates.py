"""The estimates of a formula, with their intervals."""

from collections.abc import Sequence
from typing import Any

from fedjob._results.report.document import Coefficient
from fedjob._results.report.paper.names import Names
from fedjob_protocol._study.distributions import critical_value, p_value
from fedjob_protocol._study.result import Effect, Part


def coefficient(parts: Sequence[Part], effect: Effect, names: Names) -> Coefficient:
    """Return the estimate of a column of the model."""
    return Coefficient(
        term=names.term(parts),
        column=":".join(names.variable(part.variable) for part in parts) or None,
        contrast="; ".join(map(names.contrast, parts)),
        **_wald(effect, names),
    )


def _wald(effect: Effect, names: Names) -> dict[str, Any]:
    value, error, degrees = effect.estimate, effect.standard_error, effect.degrees_of_freedom
    if value is None or error is None or (degrees is not None and degrees < 1):
        return {"estimate": value, "reason": effect.reason and names.text(effect.reason)}
    margin, p = critical_value(degrees) * error, p_value(value / error, degrees) if error else None
    return {"estimate": value, "standard_error": error, "low": value - margin, "high": value + margin, "p": p}
