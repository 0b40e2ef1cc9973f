"""Find the edits of a spec that are not allowed once its job is accepted.

Most fields are fixed, since the committed rounds depend on them. A few can always change, and some more while the job
is suspended. `immutable_changes` is called when a local run is resumed, and when a job continues a kept volume. The CRD
states the same rules in CEL (``docs/generator/cel_changes.py``); the tests compare both.
"""

from collections.abc import Iterator, Sequence
from typing import Any, Final

from fedjob_operator._api.accepted_spec import ALWAYS, WHILE_SUSPENDED
from fedjob_operator._api.problems import Problem, path_of, show
from fedjob_operator._api.resolve import group_capacity
from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec
from fedjob_operator._api.status_pods import LayoutEntry
from fedjob_operator._api.types import dump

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
        layout: The client indices that each group got when the job was accepted. No group can grow beyond them.
    """
    problems = list(_changes(["spec"], dump(old), dump(new), suspended=old.suspend))
    if len(problems) > 1 and old.has_default_rate() and new.has_default_rate():  # it only follows another change
        problems = [problem for problem in problems if problem.path != "spec.training.learningRate"]
    if new.rounds < committed:
        message = f"{new.rounds} is less than the number of committed rounds ({committed})"
        problems.append(Problem("spec.rounds", message))
    # The data were partitioned for a fixed number of clients, so a further one would have no share.
    limits = {group.name: group_capacity(group) for group in old.client_groups}
    limits |= {entry.group: entry.count for entry in layout}
    old_members = {group.name: _listed_members(group) for group in old.client_groups if group.external}
    for index, group in enumerate(new.client_groups):
        path = f"spec.clientGroups[{index}]"
        problems += _group_changes(path, group, old_members.get(group.name, []), limits.get(group.name))
    return problems


def _listed_members(group: ClientGroup) -> list[str]:
    """Return the names of an external group's clients as in the manifest, without those that a federation adds."""
    return list(dump(group.external)["members"]) if group.external else []


def _group_changes(path: str, group: ClientGroup, old_members: list[str], limit: int | None) -> Iterator[Problem]:
    """Yield the problems of a group's new members or replicas, given the most clients that it may have."""
    members = _listed_members(group)
    members_path = f"{path}.external.members"
    if group.external and group.external.federation and members != old_members:
        yield Problem(members_path, "cannot be changed in a federation, whose sites approve the list; start a new job")
        return
    keeps_old_positions = members[: len(old_members)] == old_members
    if not keeps_old_positions:
        yield Problem(members_path, "names can only be added at the end: the position is the client's index")
    if limit is None:
        return
    if len(members) > limit:
        yield Problem(members_path, f"{len(members)} names are more than the {limit} slots that the job started with")
    if group.replicas is not None and group.replicas > limit:
        yield Problem(f"{path}.replicas", f"{group.replicas} is more than maxReplicas ({limit})")


def _changes(location: list[int | str], old: Any, new: Any, *, suspended: bool) -> Iterator[Problem]:
    """Compare two JSON values recursively, and yield each difference in a field that is fixed."""
    path = path_of(location)
    if old == new or ALWAYS.fullmatch(path):  # the patterns match the fields that may change
        return
    if suspended and WHILE_SUSPENDED.fullmatch(path):
        return
    if isinstance(old, dict) and isinstance(new, dict):
        for name in dict.fromkeys([*old, *new]):
            yield from _changes([*location, name], old.get(name, _ABSENT), new.get(name, _ABSENT), suspended=suspended)
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for index, (before, after) in enumerate(zip(old, new, strict=True)):
            yield from _changes([*location, index], before, after, suspended=suspended)
    else:
        hint = " unless the job is suspended" if WHILE_SUSPENDED.match(path) else ""
        yield Problem(path, f"cannot be changed{hint} ({_shown(old)} before, {_shown(new)} now)")


def _shown(value: object) -> str:
    if isinstance(value, list):
        return f"{len(value)} entries"
    return "not given" if value is _ABSENT else show(value)
