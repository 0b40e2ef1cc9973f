"""The estimates of a formula, with their intervals."""

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any

from fedjob_operator._report.document import HIDDEN, Coefficient, SiteEffects
from fedjob_protocol._numerics.distributions import critical_value, p_value
from fedjob_protocol._schemas.study_parameters import COX
from fedjob_protocol._schemas.study_result import Effect, Heterogeneity, Part, SiteEffect, StudyResult
from fedjob_workloads._studies.paper.names import Names
from fedjob_workloads._studies.regression.heterogeneity import meta_analysis


def coefficient(parts: Sequence[Part], effect: Effect, names: Names) -> Coefficient:
    """Return the estimate of a column of the model."""
    main = names.spelt(parts[0]) if len(parts) == 1 else Part(variable="")
    return Coefficient(
        term=names.term(parts),
        column=":".join(names.shown(part.variable) for part in parts) or None,
        contrast=" and ".join((len(parts) > 1 and names.spelt(part).level) or names.contrast(part) for part in parts),
        is_spline=any(part.basis for part in parts),
        level=main.level,
        reference=main.reference,
        **_wald(effect, names),
    )


def threshold(name: str, effect: Effect, names: Names) -> Coefficient:
    """Return a threshold of an ordinal model."""
    return Coefficient(term=name, **_wald(effect, names))


def crude_estimates(
    result: StudyResult, names: Names, sizes: Mapping[str, Mapping[str, int]], hidden: Collection[str], least: int
) -> Iterator[Coefficient]:
    """Yield the crude estimates, but not those from which the totals would give a small count.

    Args:
        result: The study.
        names: Its names.
        sizes: The true rows of each level, by the key of a column or else by the text of an expression.
        hidden: The variables, named alike, whose outcomes another part of the report hides.
        least: The smallest count to show.
    """
    fitted = [each for each in result.regression.coefficients if each.crude] if result.regression else []
    for variable in dict.fromkeys(each.parts[0].variable for each in fitted):
        own = [(each.parts[0], each.crude, each.adjusted) for each in fitted if each.parts[0].variable == variable]
        effects, key = {part: crude for part, crude, _ in own if crude}, own[0][0].column or variable
        is_hidden = key in hidden or _has_small_cell(result, effects, sizes.get(key, {}), least)
        is_model = all(crude == adjusted for _, crude, adjusted in own)
        for part, effect in effects.items():
            yield coefficient([part], Effect(reason=HIDDEN) if is_hidden and not is_model else effect, names)


def _has_small_cell(result: StudyResult, effects: Mapping[Part, Effect], sizes: Mapping[str, int], least: int) -> bool:
    """Work out the table of a variable and the outcome, as a reader could."""
    if any(0 < rows < least for rows in sizes.values()):
        return True
    is_number = next(iter(effects)).level is None
    if not result.events or result.model == COX or (is_number and len(sizes) != 2):
        return False
    events = result.baseline.events if result.baseline else None
    shifts = {part.level or [*sizes][1]: each.estimate for part, each in effects.items() if each.estimate is not None}
    if events is None or len(shifts) < len(effects) or not shifts.keys() <= sizes.keys():
        # The variance of a log odds ratio is the sum of the inverse cells.
        return any((each.standard_error or 0) ** 2 * least > 1 for each in effects.values())
    low, high, cells = -50.0, 50.0, list[float]()
    for _ in range(60):
        intercept = (low + high) / 2
        cells = [rows * _risk(result.model, intercept + shifts.get(level, 0)) for level, rows in sizes.items()]
        low, high = (intercept, high) if sum(cells) < events else (low, intercept)
    return any(0 < round(min(cell, rows - cell)) < least for cell, rows in zip(cells, sizes.values(), strict=True))


def _risk(model: str, predictor: float) -> float:
    power = math.exp(min(predictor, 100))
    return {"linear": predictor, "poisson": power}.get(model, power / (1 + power))


def site_effects(found: Heterogeneity, names: Names, hidden: Collection[str]) -> SiteEffects:
    """Return the estimates by site. Means and test leave out the ``hidden`` sites, or they would give them away."""
    if lost := {each.client for each in found.sites if names.site(each.client) in hidden and not each.effect.reason}:
        blank = Effect(reason=HIDDEN)
        sites = [SiteEffect(client=each.client, effect=blank) if each.client in lost else each for each in found.sites]
        found = meta_analysis(found.parts, sites)
    term = names.term(found.parts)
    return SiteEffects(
        term=term,
        sites={names.site(each.client): coefficient(found.parts, each.effect, names) for each in found.sites},
        common=coefficient(found.parts, found.common, names) if found.common else None,
        random=coefficient(found.parts, found.random, names) if found.random else None,
        test=found.test and found.test.model_copy(update={"name": term}),
        i_squared=found.i_squared,
        tau_squared=found.tau_squared,
    )


def _wald(effect: Effect, names: Names) -> dict[str, Any]:
    value, error, degrees = effect.estimate, effect.standard_error, effect.degrees_of_freedom
    if value is None or error is None or (degrees is not None and degrees < 1):
        return {"estimate": value, "reason": effect.reason and names.text(effect.reason)}
    margin, p = critical_value(degrees) * error, p_value(value / error, degrees) if error else None
    return {"estimate": value, "standard_error": error, "low": value - margin, "high": value + margin, "p": p}
