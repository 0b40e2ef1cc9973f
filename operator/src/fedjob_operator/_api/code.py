"""Which programs of a job get ``spec.code``, and what they import from it."""

from collections.abc import Iterable

from fedjob_operator._api.resolve import evaluation_modes, federation_group, runs_own_code
from fedjob_operator._api.spec import ClientGroup, CodeSpec, FederatedJobSpec
from fedjob_operator._api.types import EvaluationMode
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._registry.references import module_of
from fedjob_protocol._user_code.settings import entry_modules


def group_code(spec: FederatedJobSpec, group: ClientGroup) -> CodeSpec | None:
    """Return the code of the pods that have a group's trainer, if they get any. The evaluator has the first group's."""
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


def site_code(spec: FederatedJobSpec) -> CodeSpec | None:
    """Return the code of a federation's sites, if they get any.

    They get a commit as pods do. An archive may have been packed only for pods, so it has to list their group.
    """
    code = spec.code
    group = federation_group(spec)
    if code is None or group is None:
        return None
    if group.name in code.groups:
        return code
    is_for_all_groups = code.git is not None and not code.groups
    return code if is_for_all_groups and runs_own_code(spec, group) else None


def groups_with_code(spec: FederatedJobSpec) -> list[ClientGroup]:
    """Return the groups that get the code: at the sites of a federation, or in any pod with their trainer."""
    return [group for group in spec.client_groups if _gets_code(spec, group)]


def _gets_code(spec: FederatedJobSpec, group: ClientGroup) -> bool:
    is_at_sites = group == federation_group(spec) and site_code(spec) is not None
    has_evaluator = EvaluationMode.EVALUATOR in evaluation_modes(spec)
    is_followed = group == spec.client_groups[0] and (has_evaluator or spec.serve.replicas > 0)
    has_pods = group.external is None or is_followed
    return (has_pods or is_at_sites) and group_code(spec, group) is not None


def has_bundle(spec: FederatedJobSpec) -> bool:
    """Return whether any program gets the code, which a pod then has to prepare."""
    return bool(groups_with_code(spec) or algorithm_code(spec))


def imported_modules(spec: FederatedJobSpec, groups: Iterable[ClientGroup]) -> tuple[str, ...]:
    """Return the modules with which the trainers of some groups and the job's algorithm begin."""
    flower_app = spec.model.parameters.get("clientapp")
    modules = {module for group in groups if group.trainer for module in entry_modules(group.trainer, [flower_app])}
    if algorithm_code(spec):
        modules.add(module_of(spec.strategy.name) or "")
    return tuple(sorted(modules))


def has_whole_folder(job: FederatedJob) -> bool:
    """Return whether local processes get all files of the job's folder.

    A commit is whole, as in a pod. A run that a release up to 0.6 has begun goes on with the files that it had.
    """
    is_old = job.status.rounds.committed >= 0 and job.status.accepted_by in (None, "0.6.0")
    return is_old or bool(job.spec.code and job.spec.code.git)


def local_inputs(spec: FederatedJobSpec) -> tuple[str, ...]:
    """Return the paths and patterns of the files that local processes get beside the code."""
    included = spec.code.include if spec.code and not spec.code.git else None
    return (*(spec.inputs or ()), *(included or ()))


def is_plain_archive(code: CodeSpec) -> bool:
    """Return whether the code has neither a repository nor requirements."""
    return code.git is None and code.requirements is None
