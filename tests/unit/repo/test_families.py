"""Programs decide by a family's traits, never by its name."""

import ast

import pytest

from fedjob_protocol._registry.builtin import FAMILIES
from fedjob_workloads._studies.regression.links import LINKS
from fedjob_workloads._studies.schemas import families
from tests.support.repository import ROOT

CONSTANTS = {name for name, value in vars(families).items() if isinstance(value, str) and value in FAMILIES}
# The generated tables, and the lists of hand-written kernels, which cover models that are no families too.
EXEMPT = ("_registry/builtin.py", "/_cuda/", "vectorize", "_differential/dense.py")


def is_name(node):
    is_literal = isinstance(node, ast.Constant) and node.value in FAMILIES
    return is_literal or getattr(node, "id", None) in CONSTANTS


def decides_by_name(node):
    match node:
        case ast.Compare():
            sides = (node.left, *node.comparators)
            return any(is_name(inner) for side in sides for inner in getattr(side, "elts", [side]))
        case ast.MatchValue():
            return is_name(node.value)
        case ast.Dict(keys=items) | ast.Tuple(elts=items) | ast.List(elts=items) | ast.Set(elts=items):
            return sum(map(is_name, items)) > 1
    return False


def decisions(source):
    return [node.lineno for node in ast.walk(ast.parse(source)) if decides_by_name(node)]


@pytest.mark.parametrize("source", ["m == 'cox'", "m != COX", "m in (None, 'linear')", "{'linear': 1, ORDINAL: 2}"])
def test_a_decision_by_name_is_found(source):
    assert decisions(source)


def test_no_source_decides_by_the_name_of_a_family():
    files = [*ROOT.glob("*/src/**/*.py"), *ROOT.glob("images/*/src/**/*.py")]
    words = [*CONSTANTS, *(f'"{name}"' for name in FAMILIES)]
    found = []
    for file in files:
        path = file.relative_to(ROOT).as_posix()
        source = file.read_text(encoding="utf-8")
        if any(word in source for word in words) and not any(part in path for part in EXEMPT):
            found += [f"{path}:{line}" for line in decisions(source)]
    assert found == [], "ask the family's ModelTraits instead"


def test_every_family_has_a_link_that_studies_can_invert():
    assert [name for name, traits in FAMILIES.items() if traits.link not in LINKS] == []
