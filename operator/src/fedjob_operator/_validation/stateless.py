"""Refuse ``stateless: true`` and ``clientState.persistent: false`` where the manifest shows that clients have state.

A manifest does not show what a custom trainer keeps, so the clients check that themselves.
"""

from collections.abc import Iterable, Iterator
from typing import TypeVar

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.stateless import ALGORITHM_BINDINGS, GROUP_BINDINGS, JOB_BINDINGS, Binding, known_state
from fedjob_protocol._privacy.settings import PrivacyUnit, differential

Part = TypeVar("Part")


def stateless_contradictions(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the fields that contradict a group's declaration. The CRD states these rules in CEL, too."""
    for position, group in enumerate(spec.client_groups):
        if group.stateless:
            yield from _refusals(f"spec.clientGroups[{position}]", group, GROUP_BINDINGS)
    if any(group.stateless for group in spec.client_groups):
        yield from _refusals("spec", spec, JOB_BINDINGS)


def stateless_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the contradictions that depend on the strategy's traits, which the CRD does not know."""
    has_no_claims = spec.client_state is not None and not spec.client_state.persistent
    has_ledgers = differential(spec.privacy, PrivacyUnit.RECORD)  # these get claims in any case
    # Only its client can tell whether a template gives a pod a lasting state folder.
    lacks_volume = any(
        not (item.external or item.template or item.volume_claim_templates) for item in spec.client_groups
    )
    if has_no_claims and not has_ledgers and lacks_volume and (state := known_state(spec)):
        message = f"false, but each client keeps {state}, which would end with its pod; set it to true"
        yield Problem("spec.clientState.persistent", message)
    if any(group.stateless for group in spec.client_groups):
        yield from _refusals("spec", spec, ALGORITHM_BINDINGS)


def _refusals(path: str, part: Part, bindings: Iterable[Binding[Part]]) -> Iterator[Problem]:
    return (Problem(f"{path}.{binding.field}", binding.refusal) for binding in bindings if binding.applies(part))
