"""Find the mistakes that a formula shows by itself, and with which its estimates would be wrong.

The operator refuses them in a manifest, and the study after its census. They are no part of parsing a study's
parameters, so that the stored results of such a study still open.
"""

from collections.abc import Iterator

from fedjob_protocol._codes.errors import shortened
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._tables.formula.functions import operands, uncoded
from fedjob_workloads._tables.formula.terms import Formula, Term, distinct, label
from fedjob_workloads._tables.formula.tree import Node


def formula_problems(selection: Selection) -> Iterator[str]:
    """Yield each reason to refuse a model."""
    formula = selection.formula
    if formula.time:
        yield from _outcome_among_terms(formula, formula.time)
    if selection.treatment_model:
        yield from _unbalanced_subgroups(formula, selection.treatment_model)


def _outcome_among_terms(formula: Formula, time: Node) -> Iterator[str]:
    # The time of entry is known from the beginning, so a term may use it.
    known_later = (time.columns | formula.outcome.columns) - _origin_columns(time)
    if formula.start:
        known_later -= formula.start.columns
    right_side = distinct([*formula.in_terms, *formula.offsets, *formula.strata])
    if names := [variable.text for variable in right_side if variable.columns & known_later]:
        problem = f"the time or event of Surv() is on both sides of the formula, in {shortened(names, 4)}"
        remedy = (
            "remove it after the ~; for an effect that changes with time, name the variable in effect, and set periods"
        )
        yield f"{problem}, so the outcome would predict itself; {remedy}"


def _origin_columns(time: Node) -> set[str]:
    """Return the columns from which a time is counted, such as the second in ``exit - entry``."""
    differences = (node for node in time.walk() if node.is_call("-", "difftime"))
    return {key for node in differences for origin in operands(node)[1:] for key in origin.columns}


def _unbalanced_subgroups(formula: Formula, treatment_model: Formula) -> Iterator[str]:
    """Yield each modifier for which a confounder is neither weighted separately nor adjusted for.

    The weights of ``treated ~ severity + sex`` balance severity over all rows. If it decides the treatment only in men,
    they leave it unbalanced in men, and unbalance it in women. So ``died ~ treated * sex`` needs ``severity * sex``.
    """
    treatment = _inputs((treatment_model.outcome,))
    weighted = [_inputs(term) for term in treatment_model.terms]
    adjusted = _inputs(formula.in_terms)
    for modifier in _modifiers(formula, treatment):
        own = _inputs((modifier,))
        confounders = [
            label(term)
            for term, inputs in zip(treatment_model.terms, weighted, strict=True)
            if len(term) == 1 and not inputs <= adjusted and not any(inputs | own <= other for other in weighted)
        ]
        if confounders:
            name = label((modifier,))
            problem = f"the weights balance {shortened(confounders, 4)} over all rows, but not within the subgroups"
            remedy = f"write (…) * {name} in propensity, or give each subgroup a model with a subset"
            yield f"{problem} of {name}, whose effects may be confounded; {remedy}"


def _modifiers(formula: Formula, treatment: frozenset[str]) -> list[Node]:
    interactions = (term for term in formula.terms if any(_inputs((node,)) == treatment for node in term))
    modifiers = {uncoded(node).key: node for term in interactions for node in term if _inputs((node,)) != treatment}
    return list(modifiers.values())


def _inputs(term: Term) -> frozenset[str]:
    """Return the keys of a term's columns, in which ``.site`` counts as one."""
    return frozenset(key for node in term for key in node.columns or {uncoded(node).key})
