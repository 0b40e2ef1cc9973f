"""The rules of a project on the form of a study. They need no rows, so all sites come to the same result.

The pooled rule compares exact combinations of columns. These rules keep out the weights that it cannot see: those that
a fit concentrates on a few rows, and peaks that many smooth terms approximate together.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final

from fedjob_client._tables.pooled.ledger import Column
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._formula import functions
from fedjob_protocol._formula.functions import operands, source_column
from fedjob_protocol._formula.terms import distinct
from fedjob_protocol._formula.tree import Node
from fedjob_protocol._schemas.families import supports
from fedjob_protocol._schemas.study_effects import joint_variables
from fedjob_protocol._schemas.study_selection import Selection
from fedjob_protocol._schemas.study_validation import EXTERNAL
from fedjob_protocol._tables.keys import key_among, value_key
from fedjob_protocol.declaration import StudyMethod
from fedjob_workloads._studies.consent.fits import fits_of
from fedjob_workloads._studies.consent.rules import changed_treatment, omitting_sites, short_names
from fedjob_workloads._studies.site.offsets import is_exposure
from fedjob_workloads._studies.site.project import parts
from fedjob_workloads._studies.site.project.declared import Declared
from fedjob_workloads._studies.site.sample import expressions
from fedjob_workloads._studies.site.shapes import LOGARITHMS

MAX_CURVES: Final = 4
"""The most curved functions of one column in a project."""
_FEWER_GROUPS: Final = "merge levels, use fewer terms"


def by_site_advice(selection: Selection, *, may_be_linear: bool) -> str | None:
    """Return ``None`` if a study can be pooled. Otherwise, return the way on in case a site refuses it."""
    formula = selection.formula
    study = selection.parameters
    if setting := omitting_sites(study):
        return f"{setting} needs allowSiteEstimates at every site; remove it, {_FEWER_GROUPS}"
    if formula.time:
        ways = [] if formula.adjusts_for_site else ["add strata(.site)"]
        if study.time_grid:
            ways.append("use a wider time_grid")
        if study.periods:
            ways.append("use wider periods or those of earlier analyses")
        return ", ".join([*ways, _FEWER_GROUPS])
    if not supports(study.model, StudyMethod.POOLING):
        return f"use a linear, logistic or Poisson model, {_FEWER_GROUPS}"
    if study.site_estimates:
        return f"omit site_estimates, {_FEWER_GROUPS}"
    if study.validation:  # each site ranks its own patients
        return f"omit validation, {_FEWER_GROUPS}"
    if study.propensity and any(
        fit.formula.adjusts_for_site or fit.formula.has_site_term for fit in fits_of(selection)
    ):
        return f"leave out the terms with .site, {_FEWER_GROUPS}"
    if study.robust or formula.cluster:  # a Poisson model's sandwich is pooled, and `pairs_of_terms` judges its cells
        return f"omit robust and cluster(), {_FEWER_GROUPS}"
    # In a linear or Poisson model, a fit within sites has the plain fit's weights, apart from one factor for each site.
    # So the two fits together would show the sites' own sums.
    is_logistic = study.family.is_logistic if study.model else not may_be_linear
    if not is_logistic and (formula.adjusts_for_site or formula.has_site_term):
        cause = "only a logistic model can adjust for the site without showing each site's sums"
        stating = "" if study.model else 'state model="logistic" if the outcome is 0 or 1, '
        return f"{cause}; leave out the term with .site, {stating}{_FEWER_GROUPS}"
    if formula.has_site_term or formula.has_random_intercept:
        return "adjust for the site with strata(.site) instead"
    return None


def guesses(selection: Selection, declared: Declared) -> Iterator[str]:
    """Object to each test for a value that the project does not declare, such as ``weight == 83.4``."""
    for expression in distinct([*selection.required, *selection.computed_descriptions, selection.parameters.subset]):
        for node in expressions(expression):
            if node.is_call("==", "!=", "%in%", *functions.FACTORS) and not _tests_levels(node, declared):
                problem = f"{short_names([node.text])} tests for a value that the sites do not list as a category"
                yield f"{problem}; {_instead_of_guess(node, declared)}"


def _instead_of_guess(call: Node, declared: Declared) -> str:
    listed = [value for key in sorted(call.columns) for value in declared.spellings.get(key, ())]
    if not listed:
        return "use a threshold with < or >"
    return f"check its spelling against {shortened([repr(value[:40]) for value in listed], 10)}"


def _tests_levels(call: Node, declared: Declared) -> bool:
    tested = distinct(operands(call))
    for node in tested:
        choices = functions.branches(node)  # ifelse(age > 50, 1, 2) has only stated values
        if not all(functions.has_levels(each) or each.columns <= declared.levels.keys() for each in choices):
            return False
    levels = declared.levels.get(source_column(tested[0]) or "")
    if levels is None or len(tested) > 1:
        return True
    if call.is_call(*functions.FACTORS):
        stated = functions.bound(call).get("levels")
    else:
        stated = next(argument for argument in call.arguments if not argument.columns)
    values = functions.literals(stated) if stated else []
    return all(key_among(value_key(value), levels) in levels for value in values)


def steered_weights(selection: Selection) -> Iterator[str]:
    """Object to the ways in which a formula could put the weights of a fit that is not linear on chosen rows."""
    formula = selection.formula
    if formula.offsets and not (selection.parameters.family.is_count and is_exposure(formula.offsets)):
        problem = "an offset can put all weight on one patient"
        yield f"{problem}; use it as a term, use offset(log(column)) in a Poisson model"
    for node in (*(node for term in formula.terms for node in term), *formula.offsets):
        if not node.columns.isdisjoint(formula.outcome.columns):
            problem = f"{short_names([node.text])} reads a column of the outcome, which puts all weight on few patients"
            yield f"{problem}; leave it out"


def unlisted_groups(selection: Selection) -> Iterator[str]:
    """Object to the groups that the researcher can choose, but that are no columns of the actual rows."""
    validation = selection.parameters.validation
    if validation and validation.method == EXTERNAL:
        problem = "stated coefficients can move single patients between the groups of a validation"
        yield f"{problem}; validate the study's own fit"
    if joint := joint_variables(selection):
        yield changed_treatment(joint)


def surplus_curves(earlier: Iterable[Column], new: Iterable[Column]) -> Iterator[str]:
    """Object to too many curved functions of one column, of which some combination is nearly a peak."""
    known = _curves(earlier)
    for keys, curves in _curves(new).items():
        if len(known[keys] | curves) > max(MAX_CURVES, len(known[keys])):
            problem = f"it can have {MAX_CURVES} curved functions of {short_names(sorted(keys))} in all its analyses"
            yield f"{problem}; use fewer, use those of earlier analyses, use cut()"


def _curves(columns: Iterable[Column]) -> dict[frozenset[str], set[str]]:
    """Return the curved functions, by the columns that they read. A spline counts once, and a sum by its summands."""
    curves = defaultdict(set)
    for each in columns:
        numbers = [parts.parsed(part.expression) for part in each if part.role in ("value", "spline")]
        for keys in dict.fromkeys(node.columns for node in numbers):
            factors = [node for node in numbers if node.columns == keys]
            is_sum = factors[0].is_call("+", "-")
            if len(factors) > 1 or (not is_sum and any(map(_is_curved, parts.arithmetic(factors[0])))):
                curves[keys].add(":".join(node.key for node in factors))
    return curves


def _is_curved(call: Node) -> bool:
    if call.is_call("*"):
        return sum(bool(operand.columns) for operand in call.arguments) > 1
    if call.is_call("/"):
        return any(divisor.columns for divisor in call.arguments[1:])
    return call.is_call("^", "sqrt", "exp", "ns", *LOGARITHMS)
