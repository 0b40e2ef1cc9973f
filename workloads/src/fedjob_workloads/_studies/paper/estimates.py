"""Copy a study's estimates into its report, with names, intervals and p values.

An adjusted estimate is always shown. A crude one restates the table of its variable against the outcome, and is hidden
if that table has a count below ``min_count``, even 0.
"""

import math
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Any, Final

from fedjob_operator._report.document import HIDDEN, Coefficient, SiteEffects
from fedjob_operator._report.suppression import is_revealing, is_small
from fedjob_protocol.declaration import Link
from fedjob_workloads._studies.paper.names import Names
from fedjob_workloads._studies.regression.heterogeneity import meta_analysis
from fedjob_workloads._studies.schemas.families import family_traits
from fedjob_workloads._studies.schemas.result import Coefficient as StoredCoefficient
from fedjob_workloads._studies.schemas.result import Heterogeneity, SiteEffect, StudyResult
from fedjob_workloads._tables.newton.reasons import SEPARATED
from fedjob_workloads._tables.paper.coefficients import wald_figures
from fedjob_workloads._tables.schemas.estimates import Effect, Part

_HIDDEN_EFFECT: Final = Effect(reason=HIDDEN)
_BISECTIONS: Final = 60
_RISKS: Final[Mapping[Link | None, Callable[[float], float]]] = {
    Link.IDENTITY: float,
    Link.LOG: math.exp,
    Link.LOGIT: lambda log_odds: math.exp(log_odds) / (1 + math.exp(log_odds)),
}
"""The inverse links, without NumPy, which the operator lacks."""


def coefficient(parts: Sequence[Part], effect: Effect, names: Names) -> Coefficient:
    """Return the estimate of a term. The intercept has no parts."""
    main_effect = names.labelled(parts[0]) if len(parts) == 1 else None
    if main_effect:
        contrast = names.contrast(parts[0])
    else:
        # An interaction names just the levels, as in "b and female". A number has none, and gives "per unit".
        contrast = " and ".join(names.labelled(part).level or names.contrast(part) for part in parts)
    column = ":".join(names.shown(part.variable) for part in parts)
    return Coefficient(
        term=names.term(parts),
        column=column or None,
        contrast=contrast,
        is_spline=any(part.basis for part in parts),
        level=main_effect.level if main_effect else None,
        reference=main_effect.reference if main_effect else None,
        **_figures(effect, names),
    )


def threshold(name: str, effect: Effect, names: Names) -> Coefficient:
    """Return a threshold of an ordinal model."""
    return Coefficient(term=name, **_figures(effect, names))


def _figures(effect: Effect, names: Names) -> dict[str, Any]:
    degrees = effect.degrees_of_freedom
    has_no_freedom = degrees is not None and degrees < 1
    if effect.estimate is None or effect.standard_error is None or has_no_freedom:
        reason = None if effect.reason is None else names.text(effect.reason)
        return {"estimate": effect.estimate, "reason": reason}
    return wald_figures(effect.estimate, effect.standard_error, degrees)


def crude_estimates(
    result: StudyResult, names: Names, sizes: Mapping[str, Mapping[str, int]], hidden: Collection[str], min_count: int
) -> Iterator[Coefficient]:
    """Yield the crude estimates, but not those from which the totals would give a small count.

    Args:
        result: The stored result.
        names: The names for its keys.
        sizes: The true rows of each level, by the key of a column or else by the text of an expression.
        hidden: The variables, named alike, whose outcomes another part of the report hides.
        min_count: The smallest count to show.
    """
    if result.regression is None:
        return
    terms_by_variable: dict[str, list[StoredCoefficient]] = {}
    for term in result.regression.coefficients:
        if term.crude:  # only a main effect has one, so the term has a single part
            terms_by_variable.setdefault(term.parts[0].variable, []).append(term)
    for variable, terms in terms_by_variable.items():
        effects = {term.parts[0]: term.crude for term in terms if term.crude}
        first_part = next(iter(effects))
        key = first_part.column or variable
        must_hide = key in hidden or _has_small_cell(result, effects, sizes.get(key, {}), min_count)
        is_shown_as_adjusted = all(term.crude == term.adjusted for term in terms)
        if must_hide and not is_shown_as_adjusted:
            effects = dict.fromkeys(effects, _HIDDEN_EFFECT)
        for part, effect in effects.items():
            yield coefficient([part], effect, names)


def _has_small_cell(
    result: StudyResult, effects: Mapping[Part, Effect], sizes: Mapping[str, int], min_count: int
) -> bool:
    """Work out the table of a variable against the outcome, as a reader could; ``sizes`` are the rows by level."""
    if any(is_small(rows, min_count) for rows in sizes.values()):
        return True
    is_number = next(iter(effects)).level is None
    is_continuous = is_number and len(sizes) != 2
    family = family_traits(result.model)
    has_binary_outcome = bool(result.events) and not family.has_baseline_hazard
    if not has_binary_outcome or is_continuous:
        return False
    if family.link not in _RISKS:  # its cells cannot be checked
        return True

    shifts = {}  # by level: how far its linear predictor lies above that of the reference
    for part, effect in effects.items():
        if effect.estimate is not None:
            level = part.level or list(sizes)[1]  # the coefficient of a yes-or-no number belongs to its second value
            shifts[level] = effect.estimate
    events = result.baseline.events if result.baseline else None
    are_all_known = len(shifts) == len(effects) and shifts.keys() <= sizes.keys()
    if events is None or not are_all_known:
        # The variance of a log odds ratio is 1/a + 1/b + 1/c + 1/d, so one above 1/min_count may have a small cell.
        variances = [(effect.standard_error or 0) ** 2 for effect in effects.values()]
        has_empty_cell = min_count > 1 and any(effect.reason == SEPARATED for effect in effects.values())
        return has_empty_cell or any(variance * min_count > 1 for variance in variances)

    by_level = zip(_events_by_level(family.link, shifts, sizes, events), sizes.values(), strict=True)
    return any(is_revealing([round(own), rows - round(own)], min_count) for own, rows in by_level)


def _events_by_level(
    link: Link | None, shifts: Mapping[str, float], sizes: Mapping[str, int], events: int
) -> list[float]:
    """Return the events at each level, given the coefficient of each level against the reference.

    Only the intercept is unknown. The expected events grow with it, so bisection finds the one that gives their total.
    For example, two levels of 50 rows, 12 events and an odds ratio of 6 can only mean 2 and 10 events.
    """
    risk = _RISKS[link]
    low = -50.0
    high = 50.0
    expected: list[float] = []
    for _ in range(_BISECTIONS):
        intercept = (low + high) / 2
        expected = [rows * risk(min(intercept + shifts.get(level, 0), 100)) for level, rows in sizes.items()]
        if sum(expected) < events:
            low = intercept
        else:
            high = intercept
    return expected


def site_effects(stored: Heterogeneity, names: Names, hidden: Collection[str]) -> SiteEffects:
    """Return the estimates of one term by site.

    If a site is ``hidden``, the pooled means and their test are computed again without it. Otherwise its estimate would
    follow from them and from the other sites.
    """
    parts = stored.parts
    sites = []
    for site in stored.sites:
        tells_counts = site.effect.reason in (None, SEPARATED)  # separation means that a cell is empty
        must_hide = names.site(site.client) in hidden and tells_counts
        sites.append(SiteEffect(client=site.client, effect=_HIDDEN_EFFECT) if must_hide else site)
    is_unchanged = sites == list(stored.sites)
    shown = stored if is_unchanged else meta_analysis(parts, sites)
    term = names.term(parts)
    return SiteEffects(
        term=term,
        sites={names.site(site.client): coefficient(parts, site.effect, names) for site in shown.sites},
        common=coefficient(parts, shown.common, names) if shown.common else None,
        random=coefficient(parts, shown.random, names) if shown.random else None,
        test=shown.test.model_copy(update={"name": term}) if shown.test else None,
        i_squared=shown.i_squared,
        tau_squared=shown.tau_squared,
    )
