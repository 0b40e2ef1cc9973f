"""Say below a plan's overview what each model allows for, as item 16 of the STROBE checklist asks."""

from collections.abc import Iterable, Iterator, Mapping

from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._studies.paper.wording import Wording
from fedjob_workloads._tables.formula.terms import label
from fedjob_workloads._tables.formula.tree import SITE, DerivedColumn, Node


def adjustment(words: Wording, exposure: str) -> str:
    """Return a phrase such as "adjusted for Age, Sex"."""
    formula = words.formula
    treatment = words.selection.treatment_model
    variables = {
        "weighted for": treatment.in_terms if treatment else (),
        "adjusted for": formula.in_terms,
        "stratified by": formula.strata,
    }
    phrases = []
    for verb, nodes in variables.items():
        others = (node for node in nodes if words.names.shown(label((node,))) != exposure)
        names = (name for name in _sources(others) if name_key(name) != name_key(exposure))
        if nouns := dict.fromkeys("site" if name == SITE else words.names.noun(name) for name in names):
            phrases.append(f"{verb} {', '.join(nouns)}")
    if formula.has_random_intercept:
        phrases.append("with a random intercept for each site")
    return "; ".join(phrases) or "unadjusted"


def _sources(nodes: Iterable[Node]) -> Iterator[str]:
    """Yield the columns behind some variables, so that a number and its square have one name."""
    for node in nodes:
        if isinstance(node, DerivedColumn):
            yield node.alias
        elif node.kind == "Column" or node.is_constant(SITE):
            yield label((node,))
        else:
            yield from _sources(node.arguments)


def adjustments_legend(phrases: Mapping[str, str]) -> str:
    """Return a sentence for all models with the same phrase, given each one's title."""
    titles: dict[str, list[str]] = {}
    for title, phrase in phrases.items():
        titles.setdefault(phrase, []).append(title)
    return " ".join(f"{', '.join(models)}: {phrase}." for phrase, models in titles.items())
