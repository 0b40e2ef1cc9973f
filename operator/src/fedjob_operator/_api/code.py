"""Which programs of a job get ``spec.code``, and whether a pod has to prepare it before they start."""

from fedjob_operator._api.resolve import runs_own_code
from fedjob_operator._api.spec import ClientGroup, CodeSpec, FederatedJobSpec
from fedjob_protocol._registry.references import module_of


def group_code(spec: FederatedJobSpec, group: ClientGroup) -> CodeSpec | None:
    """Return the code of a group's pods, if they get any."""
    code = spec.code
    if code is None or not runs_own_code(spec, group):
        return None
    is_for_group = not code.groups or group.name in code.groups  # an empty list means all groups
    return code if is_for_group else None


def algorithm_code(spec: FederatedJobSpec) -> CodeSpec | None:
    """Return the code of the aggregators, if they get any."""
    code = spec.code
    if code is None or code.fallback:  # a fallback only stands in for a trainer that the image lacks
        return None
    has_custom_algorithm = bool(module_of(spec.strategy.name))
    return code if has_custom_algorithm else None


def groups_with_code(spec: FederatedJobSpec) -> list[ClientGroup]:
    """Return the groups of pods that get the code."""
    return [group for group in spec.client_groups if group.external is None and group_code(spec, group)]


def needs_preparation(code: CodeSpec | None) -> bool:
    """Return whether pods have to fetch the code, or to install packages for it."""
    return code is not None and (code.git is not None or code.requirements is not None)
