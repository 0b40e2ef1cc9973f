"""Warn about a study's fitted regression, where R would print the same figures without comment.

The aggregator calls `regression_warnings` once, with the results and the view. *Separation* means that a term predicts
some outcomes perfectly, so that its coefficient is infinite. The site *confounds* a term if its coefficient changes
much once each site has a baseline of its own.

A coefficient's ``adjusted`` effect is that of the main fit. An effect without an estimate has a ``reason`` instead.
"""

from collections.abc import Iterator

from fedjob_protocol._codes.errors import shortened
from fedjob_workloads._studies.regression.fit import FEW_CLUSTERS
from fedjob_workloads._studies.rounds.view import View
from fedjob_workloads._studies.schemas.result import Coefficient, Regression, term_name
from fedjob_workloads._tables.formula.functions import uncoded
from fedjob_workloads._tables.formula.terms import Term
from fedjob_workloads._tables.formula.tree import SITE
from fedjob_workloads._tables.newton.reasons import SEPARATED
from fedjob_workloads._tables.schemas.estimates import changes_much


def regression_warnings(view: View, regression: Regression) -> Iterator[str]:
    """Yield the warnings about missing estimates, confounding by site and few clusters."""
    yield from _missing_estimates(regression)
    yield from _separation(view, regression)
    yield from _confounding(view, regression)
    if regression.clusters and regression.clusters < FEW_CLUSTERS:
        yield f"there are fewer than {FEW_CLUSTERS} clusters, so the intervals are only approximate"


def _missing_estimates(regression: Regression) -> Iterator[str]:
    names_by_reason: dict[str, list[str]] = {}
    for coefficient in regression.coefficients:
        if reason := coefficient.adjusted.reason:
            names_by_reason.setdefault(reason, []).append(term_name(coefficient.parts))
    for reason, names in names_by_reason.items():
        yield f"there is no estimate of {shortened(names, 6)}: {reason}"


def _separation(view: View, regression: Regression) -> Iterator[str]:
    """Name the causes that the user can remove, for each variable that has lost all its estimates."""
    by_term: dict[Term, list[Coefficient]] = {}
    for column, coefficient in zip(view.design.columns, regression.coefficients, strict=True):
        by_term.setdefault(column.term, []).append(coefficient)
    numbers = []
    for term, coefficients in by_term.items():
        reasons = [coefficient.adjusted.reason for coefficient in coefficients]
        is_main_effect = len(term) == 1
        has_lost_all = SEPARATED in reasons and all(reasons)
        if not is_main_effect or not has_lost_all:
            continue
        (part,) = coefficients[0].parts
        if part.reference is not None and len(coefficients) > 1:
            remedy = "list another site first" if term[0].key == SITE else 'name another with relevel(x, ref = "…")'
            problem = f"no level of {part.variable} can be compared with the reference {part.reference}"
            yield f"{problem}; if that has no events, or only events, {remedy}"
        elif part.level is None:
            deviation = view.design.only({term}).columns[0].scale
            if deviation > 1:  # so it is no column of 0 and 1, which cannot have an extreme value
                numbers.append(part.variable)
    if numbers:
        yield f"an extreme value such as 9999999 looks like separation too; check the range of {shortened(numbers, 6)}"


def _confounding(view: View, regression: Regression) -> Iterator[str]:
    remedy = f"add {'.site' if view.outcome.family.has_thresholds else 'strata(.site)'} to the formula"
    if view.parameters.propensity:
        remedy += ", or .site to propensity"
    if changes := [*filter(None, map(_change_within_sites, regression.coefficients))]:
        yield f"the site confounds the model: within sites, the coefficient of {shortened(changes, 4)}; {remedy}"
    by = view.selection.by
    for column, coefficient in zip(view.design.columns, regression.coefficients, strict=True):
        is_lost = coefficient.within_sites and coefficient.within_sites.reason and not coefficient.adjusted.reason
        is_treatment = by is not None and [uncoded(variable).key for variable in column.term] == [uncoded(by).key]
        if is_lost and is_treatment:
            yield f"{term_name(coefficient.parts)} has no estimate within sites, so its effect may be that of the sites"


def _change_within_sites(coefficient: Coefficient) -> str | None:
    """Describe how a coefficient changes within sites; ``None`` if it changes little."""
    pooled = coefficient.adjusted
    within = coefficient.within_sites
    if within is None or not changes_much(pooled, within):
        return None
    return f"{term_name(coefficient.parts)} is {within.estimate:.3g} instead of {pooled.estimate:.3g}"
