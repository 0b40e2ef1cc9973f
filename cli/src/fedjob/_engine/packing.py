"""Choose ``clientsPerPod`` for a run on this machine, where a process for each client would not fit."""

import math
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from typing import Final

from fedjob._engine.preloading import built_in_libraries, libraries_of
from fedjob._local.machine import Machine, this_machine
from fedjob._observer import inform, observer, warn
from fedjob_operator.api.privacy_rules import largest_sum, party_sizes
from fedjob_operator.api.resolve import clients_per_round, group_size, has_on_demand_pods, over_select
from fedjob_operator.api.spec import FederatedJobSpec
from fedjob_operator.api.v1alpha1 import FederatedJob
from fedjob_operator.core.clients import clients_per_pod
from fedjob_operator.core.conditions import is_finished
from fedjob_protocol.privacy.settings import MAX_PARTIES, secure_aggregation
from fedjob_protocol.system import HAS_FORK_SERVER

MAX_UNPACKED: Final = 32
"""Largest job in which each client with a built-in trainer has a process."""
NEGLIGIBLE: Final = 1e-6
"""Chance that the participants of a round are in too few hosts for a secure sum."""
FORKED_MEGABYTES: Final = {"numpy": 22, "sklearn": 22, "torch": 160}
"""Memory of a forked client without its data, by its largest library."""
SPAWNED_MEGABYTES: Final = {"numpy": 60, "sklearn": 120, "torch": 280}
"""The same without a fork server."""


def process_bytes(libraries: Collection[str], *, is_forked: bool = HAS_FORK_SERVER) -> int:
    """Estimate the memory of a client process that imports some libraries."""
    megabytes = FORKED_MEGABYTES if is_forked else SPAWNED_MEGABYTES
    return max(megabytes.get(name, 0) for name in ("numpy", *libraries)) * 10**6


def choose_packing(spec: FederatedJobSpec, machine: Machine, *, own_bytes: int, built_in_bytes: int) -> dict[str, int]:
    """Return ``clientsPerPod`` by name, for the groups that have none and need hosts.

    A custom trainer may keep state in its module, which clients of a host would share. So it keeps its processes, and
    its digest, as long as they fit into memory.

    Args:
        spec: A valid spec.
        machine: The machine.
        own_bytes: Memory of a process with a custom trainer.
        built_in_bytes: Memory of one with a built-in trainer.
    """
    groups = [group for group in spec.client_groups if group.external is None]
    sizes = {group.name: group_size(group) for group in groups if group.clients_per_pod is None}
    built_in = {group.name: sizes[group.name] for group in groups if group.name in sizes and group.trainer is None}
    costs = {group.name: own_bytes if group.trainer else built_in_bytes for group in groups}
    # Hosts get half of the memory; the rest is for their data and the other programs.
    hosts = max(min(machine.cores, machine.memory_bytes // 2 // max(costs.values(), default=1)), 1)
    if secure_aggregation(spec.privacy):
        return _for_secure_sums(spec, (built_in, sizes), hosts, partial(_fits, spec, costs, machine))
    chosen = _divided(built_in, hosts) if sum(map(group_size, groups)) > MAX_UNPACKED else {}
    return chosen if _fits(spec, costs, machine, chosen) else _divided(sizes, hosts)


def _fits(spec: FederatedJobSpec, costs: Mapping[str, int], machine: Machine, chosen: Mapping[str, int]) -> bool:
    return _needed_bytes(with_packing(spec, chosen), costs) <= machine.memory_bytes


def _for_secure_sums(
    spec: FederatedJobSpec, choices: Sequence[Mapping[str, int]], hosts: int, fits: Callable[[Mapping[str, int]], bool]
) -> dict[str, int]:
    """Choose hosts, which count as one party each. A sum needs neither too few nor too many parties.

    Args:
        spec: A valid spec with secure sums.
        choices: Sizes of the groups to pack, by name; the preferred selection first.
        hosts: Number of hosts that suits the machine.
        fits: Tells whether a packing fits into memory.
    """
    if over_select(spec) or (len(party_sizes(spec)) <= MAX_PARTIES and fits({})):
        return {}
    counts = (*range(min(hosts, MAX_PARTIES), MAX_PARTIES + 1), *range(min(hosts, MAX_PARTIES) - 1, 0, -1))
    options = [_divided(sizes, count) for sizes in choices for count in counts]
    # Unpacked, the job may have any number of processes if few take part in a round.
    options = [each for each in options if len(party_sizes(with_packing(spec, each))) <= MAX_PARTIES] + [{}]
    ranked = [
        (math.isinf(risk), not fits(each), max(risk, NEGLIGIBLE), at)
        for at, each in enumerate(options)
        if largest_sum(candidate := with_packing(spec, each))[1] <= MAX_PARTIES
        for risk in [risk_of_few_parties(candidate)]
    ]
    # Memory may run short, but a choice that rules out every sum is of no use.
    return options[min(ranked)[-1]] if ranked else _divided(max(choices, key=len), 1)


def risk_of_few_parties(spec: FederatedJobSpec) -> float:
    """Bound the chance that a round selects fewer than ``minParties`` parties; infinite if it always does."""
    if (settings := secure_aggregation(spec.privacy)) is None:
        return 0.0
    sizes, few, selected = sorted(party_sizes(spec), reverse=True), settings.min_parties - 1, clients_per_round(spec)
    if len(sizes) <= few:
        return math.inf
    # Each choice of so few parties holds all participants at most as often as the largest ones do.
    return math.comb(len(sizes), few) * math.comb(sum(sizes[:few]), selected) / math.comb(sum(sizes), selected)


def _divided(sizes: Mapping[str, int], hosts: int) -> dict[str, int]:
    """Share hosts among groups by their sizes, and return the clients of each host, if there are several."""
    total = sum(sizes.values())
    found = {name: math.ceil(size / max(round(hosts * size / total), 1)) for name, size in sizes.items() if size}
    return {name: clients for name, clients in found.items() if clients > 1}


def _needed_bytes(spec: FederatedJobSpec, costs: Mapping[str, int]) -> int:
    """Return the memory of the client processes that run at the same time."""
    counts = host_counts(spec)
    needed = sum(counts[name] * cost for name, cost in costs.items())
    if has_on_demand_pods(spec):
        return needed * min(clients_per_round(spec) + over_select(spec), sum(counts.values())) // sum(counts.values())
    return needed


def host_counts(spec: FederatedJobSpec) -> dict[str, int]:
    """Return the number of processes of each group."""
    return {group.name: math.ceil(group_size(group) / clients_per_pod(group)) for group in spec.client_groups}


def with_packing(spec: FederatedJobSpec, packing: Mapping[str, int | None]) -> FederatedJobSpec:
    """Return a spec with another ``clientsPerPod`` in the named groups."""
    groups = tuple(
        group.model_copy(update={"clients_per_pod": packing[group.name]}) if group.name in packing else group
        for group in spec.client_groups
    )
    return spec.model_copy(update={"client_groups": groups})


def packing_of(spec: FederatedJobSpec) -> dict[str, int | None]:
    """Return ``clientsPerPod`` by the name of the group."""
    return {group.name: group.clients_per_pod for group in spec.client_groups}


def is_sealed(job: FederatedJob) -> bool:
    """Return whether a secure sum has to be completed by the same parties."""
    return job.status.secure_sum is not None and bool(job.status.secure_sum.seal or job.status.secure_sum.others)


def packed_like(job: FederatedJob, other: FederatedJob) -> FederatedJob:
    """Return a job with the ``clientsPerPod`` of another one."""
    return job.model_copy(update={"spec": with_packing(job.spec, packing_of(other.spec))})


def packing_note(spec: FederatedJobSpec, chosen: Mapping[str, int], machine: Machine, *, is_command: bool) -> str:
    """Say what `choose_packing` chose, and how to override it in a command or in Python."""
    groups = {position: group for position, group in enumerate(spec.client_groups) if group.name in chosen}
    counts = host_counts(with_packing(spec, chosen))
    clients, hosts = sum(map(group_size, groups.values())), sum(counts[name] for name in chosen)
    setting = f"--set 'spec.clientGroups[{min(groups)}].clientsPerPod=N'" if is_command else "clients_per_pod=N"
    note = f"{clients} clients run in {hosts} process{'es' * (hosts > 1)}, up to {max(chosen.values())} in each"
    if not any(group.trainer for group in groups.values()):
        return f"{note}; the model is the same; change that with {setting}"
    return (
        f"{note}, since one for each would not fit into {machine.memory_bytes / 1e9:.1f} GB; change that with "
        f"{setting}; check with `{'fedjob try' if is_command else 'job.try_client()'}` that your trainer shares no "
        "state between clients"
    )


def packed(wanted: FederatedJob, stored: FederatedJob | None, import_path: str) -> FederatedJob:
    """Return a job with the ``clientsPerPod`` that it runs with here, and report a new choice.

    Args:
        wanted: The job. Its own values come first.
        stored: The run that it resumes. Its values come next; if it is finished, they stay.
        import_path: Folders of its trainers, as in ``PYTHONPATH``.
    """
    if stored and is_finished(stored.status):
        return packed_like(wanted, stored)
    before = packing_of(stored.spec) if stored else {}
    spec = with_packing(wanted.spec, {name: own or before.get(name) for name, own in packing_of(wanted.spec).items()})
    libraries = libraries_of(wanted, import_path)
    machine, is_command = this_machine(), observer().has_terminal
    chosen = choose_packing(
        spec, machine, own_bytes=process_bytes(libraries), built_in_bytes=process_bytes(built_in_libraries(wanted))
    )
    if stored and is_sealed(stored):
        chosen = {}
    if chosen and risk_of_few_parties(with_packing(spec, chosen)) > NEGLIGIBLE:
        found = "the participants of a round may share too few processes for a secure sum, which costs an attempt"
        warn(f"warning: {found}; raise roundPolicy.clientsPerRound")
    if chosen:
        note = packing_note(spec, chosen, machine, is_command=is_command)
        may_differ = any(group.trainer for group in spec.client_groups if group.name in chosen)
        if may_differ and not is_command:  # Python shows no notes
            warn(note)
        else:
            inform(f"note: {note}")
    return wanted.model_copy(update={"spec": with_packing(spec, chosen)})
