"""The coefficients of a regression, named as in the files."""

from collections.abc import Mapping, Sequence
from typing import Any

from fedjob_operator._report.characteristics import has_levels, name_of, spelling
from fedjob_operator._report.document import Coefficient
from fedjob_protocol._numerics.distributions import critical_value, p_value
from fedjob_protocol._tables.columns import by_column
from fedjob_protocol._tables.fit import Estimate, Fit, Inestimable
from fedjob_protocol._tables.preparation import INTERCEPT, Preparation
from fedjob_protocol._tables.summary import NO, YES, SurveyedSite


def coefficients(
    sites: Sequence[SurveyedSite], preparation: Preparation, fit: Fit | None, tensors: Mapping[str, Any]
) -> tuple[Coefficient, ...]:
    """Return the estimates of Newton's method, or else of the tensors, in the order of Table 1."""
    columns = by_column(sites)
    places: dict[str | None, int] = {part.key: at for at, part in enumerate(sites[0].summary.columns)}
    references = {feature.key: feature.levels[0] for feature in preparation.features if feature.levels}
    items: list[Estimate | Inestimable] = [*(fit.estimates if fit else _trained(preparation, tensors))]
    if fit and fit.inestimable:
        known = {(item.column, item.level): item for item in (*items, *fit.inestimable)}
        items = [known[place] for place in _places(preparation) if place in known]
    found = []
    for item in sorted(items, key=lambda item: places.get(item.column, len(places))):
        figures = _figures(item, fit)
        if item.column is None:
            found.append(Coefficient(term=INTERCEPT, **figures))
            continue
        column = columns.get(item.column, {})
        term = name = name_of(column) if column else item.column
        contrast = f"{spelling(column, YES)} vs {spelling(column, NO)}" if has_levels(column) else "per unit"
        if item.level is not None:
            level = spelling(column, item.level)
            term, contrast = f"{name}={level}", f"{level} vs {spelling(column, references[item.column])}"
        found.append(Coefficient(term=term, column=name, contrast=contrast, **figures))
    return tuple(found)


def _places(preparation: Preparation) -> list[tuple[str | None, str | None]]:
    return [*((term.feature.key, term.level) for term in preparation.terms), (None, None)]


def _figures(item: Estimate | Inestimable, fit: Fit | None) -> dict[str, Any]:
    if isinstance(item, Inestimable):
        return {"reason": item.reason}
    return {"estimate": item.estimate} | (_wald(item, fit.degrees_of_freedom) if fit else {})


def _wald(item: Estimate, degrees: int | None) -> dict[str, Any]:
    if degrees is not None and degrees < 1:
        return {}
    error = item.standard_error
    margin = critical_value(degrees) * error
    p = p_value(item.estimate / error, degrees) if error else None
    return {"standard_error": error, "low": item.estimate - margin, "high": item.estimate + margin, "p": p}


def _trained(preparation: Preparation, tensors: Mapping[str, Any]) -> list[Estimate]:
    intercept = tensors["b"].item() if "b" in tensors else None
    values = preparation.in_units(tensors["w"].ravel().tolist(), intercept)
    return [
        Estimate(column=column, level=level, estimate=value, standard_error=0)
        for (column, level), value in zip(_places(preparation), values, strict=False)
    ]
