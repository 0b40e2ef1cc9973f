"""Warn of subgroups within which the weights need not balance the arms.

The weights of ``treated ~ severity + sex`` balance severity over all rows. If it decides the treatment only in men,
they leave it unbalanced in men, and unbalance it in women. So ``died ~ treated * sex`` gives two confounded effects,
unless the treatment's model has ``severity * sex``.
"""

from collections.abc import Iterator

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._formula.functions import uncoded
from fedjob_protocol._formula.terms import Formula, Term, label
from fedjob_protocol._formula.tree import Node


def subgroup_warnings(formula: Formula, treatment_model: Formula) -> Iterator[str]:
    """Yield a warning for each modifier for which a confounder is neither weighted separately nor adjusted for."""
    treatment = _inputs((treatment_model.outcome,))
    weighted = [_inputs(term) for term in treatment_model.terms]
    adjusted = _inputs(tuple(node for term in formula.terms for node in term))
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
