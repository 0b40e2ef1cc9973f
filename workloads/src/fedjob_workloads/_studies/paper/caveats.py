"""Write the footnotes below a study's table of estimates, which keep a reader from misreading them.

A level is compared with its variable's reference level. ``words`` has the study's formula and result, and the phrases
for them.
"""

from collections.abc import Iterator, Sequence

from fedjob_operator._report.document import CRUDE_LEGEND, HIDDEN, Report
from fedjob_workloads._studies.paper.names import Names
from fedjob_workloads._studies.paper.wording import Wording
from fedjob_workloads._tables.newton.reasons import SEPARATED
from fedjob_workloads._tables.schemas.estimates import Part


def caveats(words: Wording, report: Report) -> Iterator[str]:
    """Yield the footnotes that apply to the estimates in a report."""
    if any(term.reason == HIDDEN for term in report.crude or ()):
        yield f"{CRUDE_LEGEND} It is hidden if it would give away a count below {report.min_cell}."
    elif report.crude and len(words.formula.terms) > 1:
        yield CRUDE_LEGEND
    if words.formula.has_site_intercepts and report.coefficients:
        yield "With strata(.site), all estimates compare rows of the same site."
    yield from _interactions(words)
    estimated = [term for term in report.coefficients if term.estimate is not None]
    if any(term.level and not term.reference for term in estimated):
        yield "Without an intercept, a level that has no reference shows its own baseline, not a comparison."
    if any(term.is_spline for term in report.coefficients):
        yield "The coefficients of a spline have no meaning one by one."
    if words.family.has_thresholds:
        yield f"A ratio above 1 means higher values of {words.outcome_title}."


def conditions(words: Wording) -> dict[str, str]:
    """Return where each main effect holds: in ``arm * sex``, that of ``arm`` only at the reference of ``sex``."""
    main_effects, interactions = _terms(words)
    aliased, estimated = _by_aliasing(words)
    # A variable without any estimate is not in the fit, as with sex in a subset of men. Its reference may have no row.
    fitted = {part.variable for parts in estimated for part in parts}
    found = {}
    for variable in main_effects:
        partners = [part for part in _partners(variable, interactions) if part.variable in fitted]
        # A number has no level, and its reference is 0. A level may lack a reference, as without an intercept.
        have_references = all(part.level is None or part.reference for part in partners)
        if partners and have_references:
            found[variable] = "where " + " and ".join(_at_reference(part, words.names) for part in partners)
            if variable in fitted and any(part.variable in fitted for part in _partners(variable, aliased)):
                found[variable] += " if it varies there (collinear)"  # or else the estimate is another group's
    return found


def _by_aliasing(words: Wording) -> tuple[list[list[Part]], list[list[Part]]]:
    """Return the parts of the coefficients that follow from others, and then those of the rest."""
    aliased: list[list[Part]] = []
    estimated: list[list[Part]] = []
    for term in words.result.regression.coefficients if words.result.regression else ():
        group = estimated if term.adjusted.reason in (None, SEPARATED) else aliased
        group.append([words.names.labelled(part) for part in term.parts])
    return aliased, estimated


def _terms(words: Wording) -> tuple[list[str], list[list[Part]]]:
    """Return the variables with a main effect, and the parts of each interaction."""
    fit = words.result.regression
    terms = [[words.names.labelled(part) for part in term.parts] for term in fit.coefficients] if fit else []
    main_effects = dict.fromkeys(parts[0].variable for parts in terms if len(parts) == 1)
    return list(main_effects), [parts for parts in terms if len(parts) > 1]


def _interactions(words: Wording) -> Iterator[str]:
    clauses = [f"of {words.names.noun(name)} holds {where}" for name, where in conditions(words).items()]
    if clauses:
        yield f"Because of the interaction, the adjusted estimate {', and that '.join(clauses)}."

    main_effects, interactions = _terms(words)
    has_all_main_effects = all(part.variable in main_effects for parts in interactions for part in parts)
    if interactions and has_all_main_effects:
        meaning = f"ratio of {words.ratio}s" if words.ratio else "difference between effects"
        yield f"An interaction's estimate is a {meaning}."


def _partners(variable: str, interactions: Sequence[Sequence[Part]]) -> list[Part]:
    """Return one part for each other variable that a variable interacts with."""
    partners: dict[str, Part] = {}
    for parts in interactions:
        if any(part.variable == variable for part in parts):
            partners |= {part.variable: part for part in parts if part.variable != variable}
    return list(partners.values())


def _at_reference(part: Part, names: Names) -> str:
    if part.basis:
        return f"{names.noun(part.variable)} is at its lower boundary knot"
    reference = part.reference or names.labels.level(part.variable, names.level(part.column, "0"))
    return f"{names.noun(part.variable)} is {reference}"
