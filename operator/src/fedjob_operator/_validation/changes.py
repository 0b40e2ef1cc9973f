"""Find the edits of a spec that are not allowed once its job cannot start over any more.

Most fields are then fixed, since the committed rounds depend on them. A few can always change, some between rounds, and
some while the job is suspended. `immutable_changes` is called before a job takes an edit, and when it continues a kept
volume. The CRD states the same rules in CEL (``docs/generator/cel_changes.py``); the tests compare both.
"""

from collections.abc import Iterator, Sequence
from typing import Any, Final

from fedjob_operator._api.accepted_spec import ALWAYS, BETWEEN_ROUNDS, GROUPS, WHILE_SUSPENDED
from fedjob_operator._api.code import group_code, groups_with_code, imported_modules
from fedjob_operator._api.problems import Problem, path_of, show
from fedjob_operator._api.resolve import (
    algorithm_title,
    group_capacity,
    grown_layout,
    has_flower_app,
    processes_of,
    script_of,
    traits,
)
from fedjob_operator._api.resolve import layout as first_layout
from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec
from fedjob_operator._api.status_pods import LayoutEntry
from fedjob_operator._api.types import MAX_GROUPS, dump

SETS_RANKS: Final = "cannot be changed, since it sets the number of ranks, and each has stored its own shard"
_RANK_FIELDS: Final = (["nodes"], ["torchrunProcesses"])
_OTHER_RANKS: Final = "; for other ranks, start a new job from this one's model with spec.model.initFrom"
_OWN_DATA: Final = "add a group whose data have their own name"
_ABSENT: Final = object()


def immutable_changes(
    old: FederatedJobSpec,
    new: FederatedJobSpec,
    *,
    committed: int = -1,
    layout: Sequence[LayoutEntry] = (),
) -> list[Problem]:
    """Return the changes that are not allowed, in the order of a manifest.

    Args:
        old: The current spec.
        new: The edited spec.
        committed: Number of the last committed round; -1 if there is none.
        layout: The client indices of the groups; by default those that the current spec would get.
    """
    problems = list(_changes(["spec"], dump(old), dump(new), suspended=old.suspend))
    if new.rounds < committed:
        message = f"{new.rounds} is less than the number of committed rounds ({committed})"
        problems.append(Problem("spec.rounds", message))
    layout = layout or first_layout(old)
    old_groups = {group.name: group for group in old.client_groups}
    for index, group in enumerate(new.client_groups):
        path = f"{GROUPS}[{index}]"
        capacity = sum(entry.count for entry in layout if entry.group == group.name)
        if earlier := old_groups.get(group.name):
            problems += _group_changes(path, new, earlier, group, capacity)
        elif index >= len(old_groups):
            problems += _addition_problems(path, old, new, group)
    if len(grown_layout(layout, new, since=1)) > MAX_GROUPS:
        problems.append(Problem(GROUPS, f"a job has at most {MAX_GROUPS} groups and additions of replicas"))
    if old.code and new.code and _listed_for_code(old, old) != _listed_for_code(new, old):
        problems.append(Problem("spec.code.groups", "can only gain the groups that are added"))
    return problems


def _listed_for_code(spec: FederatedJobSpec, earlier: FederatedJobSpec) -> set[str] | None:
    """Return the groups of an earlier spec that ``code.groups`` lists; ``None`` if it has its default."""
    listed = spec.code.groups if spec.code else ()
    return {group.name for group in earlier.client_groups if group.name in listed} if listed else None


def _listed_members(group: ClientGroup) -> list[str]:
    """Return the names of an external group's clients as in the manifest, without those that a federation adds."""
    return list(dump(group.external)["members"]) if group.external else []


def _group_changes(
    path: str, spec: FederatedJobSpec, old: ClientGroup, new: ClientGroup, capacity: int
) -> Iterator[Problem]:
    """Yield the problems of a group's new members, replicas or training, given its number of client indices."""
    old_size, new_size = (group.training and group.training.batch_size for group in (old, new))
    if old_size != new_size:
        yield Problem(f"{path}.training.batchSize", "cannot be changed; localSteps and epochs can")
    if processes_of(old) != processes_of(old.model_copy(update={"gpus": new.gpus})):
        yield Problem(f"{path}.gpus", SETS_RANKS)
    if new.external:
        yield from _member_changes(f"{path}.external.members", _listed_members(old), new, capacity)
    elif group_capacity(new) > capacity and (cause := _why_no_more_clients(spec, new, is_added=False)):
        field = "replicas" if (new.replicas or 0) > capacity else "maxReplicas"
        yield Problem(f"{path}.{field}", f"{group_capacity(new)} is more than the {capacity} clients so far: {cause}")


def _member_changes(path: str, old_members: list[str], group: ClientGroup, capacity: int) -> Iterator[Problem]:
    members = _listed_members(group)
    if group.external and group.external.federation:
        if members != old_members:
            yield Problem(path, "cannot be changed in a federation, whose sites approve the list; start a new job")
        return
    keeps_old_positions = members[: len(old_members)] == old_members
    if not keeps_old_positions:
        yield Problem(path, "names can only be added at the end: the position is the client's index")
    if len(members) > capacity:
        yield Problem(path, f"{len(members)} names are more than the {capacity} slots that the job started with")


def _addition_problems(
    path: str, old: FederatedJobSpec, spec: FederatedJobSpec, group: ClientGroup
) -> Iterator[Problem]:
    if group.external and group.external.federation:
        yield Problem(path, "the sites of a federation cannot be added; start a new job")
    elif cause := _why_no_more_clients(spec, group, is_added=True):
        yield Problem(path, f"cannot be added: {cause}")
    elif _would_lack_packages(old, spec, group):
        yield Problem(f"{path}.trainer", "must be a script, since the job's requirements were locked only for scripts")


def _would_lack_packages(old: FederatedJobSpec, new: FederatedJobSpec, added: ClientGroup) -> bool:
    """Return whether an added trainer runs in our own program, which gets no packages in a job of scripts."""
    code = group_code(new, added)
    groups = groups_with_code(old)
    is_of_scripts = bool(groups) and not imported_modules(old, groups)
    return bool(code and code.requirements and is_of_scripts and added.trainer and not script_of(added))


def _why_no_more_clients(spec: FederatedJobSpec, group: ClientGroup, *, is_added: bool) -> str | None:
    """Return why a group cannot get further client indices; ``is_added`` says that it has none yet."""
    own = group.data
    has_own_data_set = own is not None and own.name is not None
    inherited = None if has_own_data_set or spec.data is None else spec.data.partition
    is_partitioned = (own.partition if own else None) or inherited
    if is_partitioned and not (is_added and has_own_data_set):
        return f"further clients would repartition the data; {_OWN_DATA}"
    if has_flower_app(spec):
        return "a Flower app partitions its data by the number of clients; start a new job"
    if traits(spec).needs_all_sites:
        return f"{algorithm_title(spec)} needs the same clients in each step; start a new job"
    return None


def _changes(location: list[int | str], old: Any, new: Any, *, suspended: bool) -> Iterator[Problem]:
    """Compare two JSON values recursively, and yield each difference in a field that is fixed."""
    path = path_of(location)
    if old == new or ALWAYS.fullmatch(path) or BETWEEN_ROUNDS.fullmatch(path):  # the fields that may change
        return
    if suspended and WHILE_SUSPENDED.fullmatch(path):
        return
    if isinstance(old, dict) and isinstance(new, dict):
        for name in dict.fromkeys([*old, *new]):
            yield from _changes([*location, name], old.get(name, _ABSENT), new.get(name, _ABSENT), suspended=suspended)
    elif isinstance(old, list) and isinstance(new, list) and _has_same_entries(path, old, new):
        for index, (before, after) in enumerate(zip(old, new, strict=False)):
            yield from _changes([*location, index], before, after, suspended=suspended)
    elif path == GROUPS:
        yield Problem(path, "a group cannot be removed, since rounds name its clients; set its replicas to 0")
    else:
        hint = " unless the job is suspended" if WHILE_SUSPENDED.match(path) else ""
        remedy = _OTHER_RANKS if location[1] == "clientGroups" and location[3:] in _RANK_FIELDS else ""
        yield Problem(path, f"cannot be changed{hint} ({_shown(old)} before, {_shown(new)} now){remedy}")


def _has_same_entries(path: str, old: list[Any], new: list[Any]) -> bool:
    """Return whether two lists can be compared entry by entry. Groups may be added at the end."""
    return len(old) == len(new) or (path == GROUPS and len(old) < len(new))


def _shown(value: object) -> str:
    if isinstance(value, list):
        return f"{len(value)} entries"
    return "not given" if value is _ABSENT else show(value)
