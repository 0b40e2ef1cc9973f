"""Refuse ``stateless: true`` where the manifest shows that clients are bound to their pods.

A manifest does not show what a custom trainer keeps, so the clients check that themselves.
"""

from collections.abc import Iterator

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.stateless import binding


def stateless_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the first reason against each group's declaration."""
    for index, group in enumerate(spec.client_groups):
        if group.stateless and (reason := binding(spec, group)):
            yield Problem(f"spec.clientGroups[{index}].stateless", f"true, but {reason}; remove it")
