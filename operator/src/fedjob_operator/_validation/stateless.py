"""Refuse ``stateless: true`` where the manifest shows that clients are bound to their pods.

A manifest does not show what a custom trainer keeps, so the clients check that themselves.
"""

from collections.abc import Iterable, Iterator
from typing import TypeVar

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.stateless import ALGORITHM_BINDINGS, GROUP_BINDINGS, JOB_BINDINGS, Binding

Part = TypeVar("Part")


def stateless_contradictions(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the fields that contradict a group's declaration. The CRD states these rules in CEL, too."""
    for position, group in enumerate(spec.client_groups):
        if group.stateless:
            yield from _refusals(f"spec.clientGroups[{position}]", group, GROUP_BINDINGS)
    if any(group.stateless for group in spec.client_groups):
        yield from _refusals("spec", spec, JOB_BINDINGS)


def stateless_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the strategy if its traits contradict a group's declaration. The CRD does not know them."""
    if any(group.stateless for group in spec.client_groups):
        yield from _refusals("spec", spec, ALGORITHM_BINDINGS)


def _refusals(path: str, part: Part, bindings: Iterable[Binding[Part]]) -> Iterator[Problem]:
    return (Problem(f"{path}.{binding.field}", binding.refusal) for binding in bindings if binding.applies(part))
