"""List the coefficients of a built-in regression for its report, named as in the files and in their units.

With the strategy Newton, the final record has a `Fit` with estimates and standard errors, from which intervals and p
values follow. After any other strategy there are only the trained tensors. The `Preparation` says how columns became
the model's inputs: numbers were standardised, and each category but the first, the reference, became an indicator.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from fedjob_operator._report.document import Coefficient
from fedjob_protocol._numerics.distributions import critical_value, p_value
from fedjob_protocol._tables.fit import Estimate, Fit, Inestimable
from fedjob_protocol._tables.preparation import INTERCEPT, Preparation
from fedjob_protocol._tables.summary import NO, YES, SurveyedSite
from fedjob_workloads._tables.paper.columns import has_levels, name_of, spelling
from fedjob_workloads._tables.survey.columns import by_column


def coefficients(
    sites: Sequence[SurveyedSite], preparation: Preparation, fit: Fit | None, tensors: Mapping[str, Any]
) -> tuple[Coefficient, ...]:
    """Return the coefficients in the order of the first site's columns, with the intercept last."""
    columns = by_column(sites)
    order: dict[str | None, int] = {summary.key: index for index, summary in enumerate(sites[0].summary.columns)}
    references = {feature.key: feature.levels[0] for feature in preparation.features if feature.levels}
    estimates = _fitted(preparation, fit) if fit else _trained(preparation, tensors)
    named = []
    for estimate in sorted(estimates, key=lambda each: order.get(each.column, len(order))):
        figures = _figures(estimate, fit)
        if estimate.column is None:
            named.append(Coefficient(term=INTERCEPT, **figures))
            continue
        column = columns.get(estimate.column, {})
        name = name_of(column) if column else estimate.column
        term = name
        if estimate.level is not None:  # the indicator of one category
            level = spelling(column, estimate.level)
            term = f"{name}={level}"
            contrast = f"{level} vs {spelling(column, references[estimate.column])}"
        elif has_levels(column):  # a column of yes and no
            contrast = f"{spelling(column, YES)} vs {spelling(column, NO)}"
        else:
            contrast = "per unit"
        named.append(Coefficient(term=term, column=name, contrast=contrast, **figures))
    return tuple(named)


def wald_figures(estimate: float, error: float, degrees: int | None) -> dict[str, Any]:
    """Return the fields of a `Coefficient` with Wald's 95 % interval and two-sided p value.

    The interval is the estimate ± 1.96 standard errors; with ``degrees`` of freedom, Student's t gives the factor.
    """
    margin = critical_value(degrees) * error
    return {
        "estimate": estimate,
        "standard_error": error,
        "low": estimate - margin,
        "high": estimate + margin,
        "p": p_value(estimate / error, degrees) if error else None,
    }


def _figures(estimate: Estimate | Inestimable, fit: Fit | None) -> dict[str, Any]:
    if isinstance(estimate, Inestimable):
        return {"reason": estimate.reason}
    if fit is None:
        return {"estimate": estimate.estimate}
    degrees = fit.degrees_of_freedom  # None if intervals use the normal distribution
    if degrees is not None and degrees < 1:  # no rows are left to estimate the variance
        return {"estimate": estimate.estimate}
    return wald_figures(estimate.estimate, estimate.standard_error, degrees)


def _term_keys(preparation: Preparation) -> list[tuple[str | None, str | None]]:
    """Return column and level of each of the model's inputs, then those of the intercept, which has neither."""
    inputs = [(term.feature.key, term.level) for term in preparation.terms]
    return [*inputs, (None, None)]


def _fitted(preparation: Preparation, fit: Fit) -> list[Estimate | Inestimable]:
    """Return the estimates of a fit and the terms that it could not estimate, in the order of the model's inputs."""
    if not fit.inestimable:
        return list(fit.estimates)
    terms: list[Estimate | Inestimable] = [*fit.estimates, *fit.inestimable]
    by_key = {(term.column, term.level): term for term in terms}
    return [by_key[key] for key in _term_keys(preparation) if key in by_key]


def _trained(preparation: Preparation, tensors: Mapping[str, Any]) -> list[Estimate | Inestimable]:
    """Convert the weights ``w`` and the bias ``b`` of standardised inputs to the units of the files."""
    intercept = tensors["b"].item() if "b" in tensors else None
    values = preparation.in_units(tensors["w"].ravel().tolist(), intercept)
    # A model without a bias has one value less, so `zip` drops the intercept's key.
    return [
        Estimate(column=column, level=level, estimate=value, standard_error=0)
        for (column, level), value in zip(_term_keys(preparation), values, strict=False)
    ]
