"""Warnings about a fitted formula, for which R would print the same figures without comment."""

from collections.abc import Iterator
from typing import Final

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._formula.tree import SITE
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._schemas.study_parameters import COX
from fedjob_protocol._schemas.study_result import Coefficient, Regression, term_name
from fedjob_protocol.strategies._diagnostics import OVERDISPERSED, SEPARATED, changes_much
from fedjob_workloads._studies.rounds.plan import Plan

FEW_CLUSTERS: Final = 30
"""Cameron and Miller, Journal of Human Resources 50, 2015, section 6, put the limit between 20 and 50."""
PERFECT: Final = 1e-20


def doubts(plan: Plan, regression: Regression) -> Iterator[str]:
    """Yield the warnings."""
    by_reason: dict[str, list[str]] = {}
    for each in regression.coefficients:
        if each.adjusted.reason:
            by_reason.setdefault(each.adjusted.reason, []).append(term_name(each.parts))
    yield from (f"there is no estimate of {shortened(names, 6)}: {reason}" for reason, names in by_reason.items())
    yield from _separation(plan, regression)
    if plan.outcome.model == "linear" and 0 <= regression.deviance < PERFECT * (regression.null_deviance or 0):
        yield "the terms give the outcome exactly, so errors and p values are rounding noise; check the formula"
    else:
        yield from _confounding(plan, regression)
    if regression.clusters and regression.clusters < FEW_CLUSTERS:
        yield f"there are fewer than {FEW_CLUSTERS} clusters, so the intervals are likely too narrow"
    if model_traits(plan.outcome.model).minimum == 0 and regression.errors == "Model":
        if plan.outcome.events and not plan.formula.offsets:
            yield "the outcome is yes or no, so the intervals of these risk ratios are too wide; set robust"
        elif "fraction" in plan.codes:
            yield "the outcome has fractions, so it is no count and the intervals do not hold; set robust"
        elif not plan.outcome.events and regression.deviance > OVERDISPERSED * (plan.rows - regression.parameters + 10):
            yield "the counts vary more than the model assumes, so the intervals are too narrow; set robust"


def _separation(plan: Plan, regression: Regression) -> Iterator[str]:
    """Name the causes that the user can remove, for each variable that has lost all its estimates."""
    pairs = [*zip(plan.design.columns, regression.coefficients, strict=True)]
    numbers = []
    for term in dict.fromkeys(column.term for column, each in pairs if each.adjusted.reason == SEPARATED):
        own = [each for column, each in pairs if column.term == term]
        if len(term) != 1 or not all(each.adjusted.reason for each in own):
            continue
        (part,) = own[0].parts
        if part.reference is not None and len(own) > 1:
            remedy = "list another site first" if term[0].key == SITE else 'name another with relevel(x, ref = "…")'
            found = f"no level of {part.variable} can be compared with the reference {part.reference}"
            yield f"{found}; if that has no events, or only events, {remedy}"
        elif part.level is None and plan.design.only({term}).columns[0].scale > 1:
            numbers.append(part.variable)  # a column of 0 and 1 has a smaller spread
    if numbers:
        yield f"an extreme value such as 9999999 looks like separation too; check the range of {shortened(numbers, 6)}"


def _confounding(plan: Plan, regression: Regression) -> Iterator[str]:
    remedy = f"add {'strata(.site)' if plan.outcome.model == COX else '.site'} to the formula"
    if changes := [*filter(None, map(_change, regression.coefficients))]:
        yield f"the site confounds the model: within sites, the coefficient of {shortened(changes, 4)}; {remedy}"
    by = plan.selection.by.columns if plan.selection.by else frozenset()
    for each in regression.coefficients:
        is_lost = each.within_sites and each.within_sites.reason and not each.adjusted.reason
        if is_lost and len(each.parts) == 1 and each.parts[0].column in by:
            yield f"{term_name(each.parts)} has no estimate within sites, so its effect may be that of the sites"


def _change(coefficient: Coefficient) -> str | None:
    pooled = coefficient.adjusted
    within = coefficient.within_sites
    if within is None or not changes_much(pooled, within):
        return None
    return f"{term_name(coefficient.parts)} is {within.estimate:.3g} instead of {pooled.estimate:.3g}"
