"""Choose ``clientsPerPod`` for a run on this machine, where a process for each client would not fit.

A *host* is a process with several clients, and a *packing* has their number for each client group. It follows from the
machine's cores and memory, and from each process's *need* of memory. Under secure aggregation a host counts as one
*party*, and a sum needs neither too few nor too many.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from fractions import Fraction
from functools import partial
from pathlib import Path
from typing import Final

from fedjob._engine.client_memory import measured_needs, process_bytes
from fedjob._engine.preloading import built_in_libraries, libraries_of
from fedjob._errors import ManifestError
from fedjob._local.machine import Machine, this_machine
from fedjob._observer import inform, observer, warn
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import clients_per_round, group_size, has_on_demand_pods, over_select
from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import clients_per_pod
from fedjob_operator._core.state.conditions import is_finished
from fedjob_operator._validation.privacy import largest_sum, party_sizes
from fedjob_protocol._messages.memory_probe import CONTEXT_BYTES, Need
from fedjob_protocol._privacy.settings import MAX_PARTIES, secure_aggregation
from fedjob_protocol._runtime.gpu_driver import may_have_gpus
from fedjob_protocol.config import Device

MAX_UNPACKED: Final = 32
"""Largest job in which each client with a built-in trainer has a process."""
NEGLIGIBLE: Final = 1e-6
"""Chance that the participants of a round are in too few hosts for a secure sum."""


def choose_packing(
    spec: FederatedJobSpec,
    machine: Machine,
    *,
    own_bytes: int,
    built_in_bytes: int,
    measured: Mapping[str, Need] | None = None,
) -> dict[str, int]:
    """Return ``clientsPerPod`` by name, for the groups that have none and need hosts.

    A custom trainer may keep state in its module, which clients of a host would share. So it keeps its processes, and
    its digest, as long as they fit into memory.

    Args:
        spec: A valid spec.
        machine: The machine.
        own_bytes: Memory of a process with a custom trainer.
        built_in_bytes: Memory of one with a built-in trainer.
        measured: Replaces those for some groups, by name.
    """
    groups = [group for group in spec.client_groups if group.external is None]
    costs = {group.name: _assumed(group, own_bytes if group.trainer else built_in_bytes) for group in groups}
    costs |= measured or {}
    free = [group for group in groups if group.clients_per_pod is None and costs[group.name].can_share]
    sizes = {group.name: group_size(group) for group in free}
    built_in = {group.name: sizes[group.name] for group in groups if group.name in sizes and group.trainer is None}
    hosts = min((_most_hosts(need, machine) for need in costs.values()), default=1)
    if secure_aggregation(spec.privacy):
        return _for_secure_sums(spec, (built_in, sizes), hosts, partial(_fits, spec, costs, machine))
    chosen = _divided(built_in, hosts) if sum(map(group_size, groups)) > MAX_UNPACKED else {}
    return chosen if _fits(spec, costs, machine, chosen) else _divided(sizes, hosts)


def _assumed(group: ClientGroup, size: int) -> Need:
    """Built-in models adapt to the memory that a GPU has left. Whether a custom trainer uses one is not known."""
    has_context = group.trainer is None and group.device is not Device.CPU
    return Need(peak_bytes=size, resting_bytes=size, gpu_bytes=CONTEXT_BYTES if has_context else 0)


def _most_hosts(need: Need, machine: Machine) -> int:
    # Hosts get half of the memory; the rest is for their data and the other programs.
    hosts = min(machine.cores, machine.memory_bytes // 2 // need.peak_bytes)
    if need.gpu_bytes and machine.gpu_bytes:
        gpus = len(machine.gpu_bytes) if need.is_spread else 1
        hosts = min(hosts, min(machine.gpu_bytes) // need.gpu_bytes * gpus // need.gpus)
    return max(hosts, 1)


def _fits(spec: FederatedJobSpec, costs: Mapping[str, Need], machine: Machine, chosen: Mapping[str, int]) -> bool:
    return _shortage(with_packing(spec, chosen), costs, machine) is None


def _shortage(spec: FederatedJobSpec, costs: Mapping[str, Need], machine: Machine) -> str | None:
    """Name the memory that is too small for the client processes that run at the same time, if one is."""
    counts = host_counts(spec)
    total = max(sum(counts.values()), 1)
    training = Fraction(min(clients_per_round(spec) + over_select(spec), total), total)
    running = training if has_on_demand_pods(spec) else 1
    sizes = {
        name: running * need.resting_bytes + training * (need.peak_bytes - need.resting_bytes)
        for name, need in costs.items()
    }
    if sum(counts[name] * size for name, size in sizes.items()) > machine.memory_bytes:
        return f"{machine.memory_bytes / 1e9:.1f} GB"
    if not machine.gpu_bytes:
        return None
    # PyTorch keeps the memory of a GPU between trainings. A process takes the slots of its gpus, used or not.
    users = [(running * counts[name], need) for name, need in costs.items() if need.gpu_bytes]
    spread = [(count, need) for count, need in users if need.is_spread]
    widths = {max(group.gpus, 1) for group in spec.client_groups if group.name in costs}
    most = math.ceil(
        sum(count for count, _ in spread) * min(max(widths, default=1), len(machine.gpu_bytes)) / len(machine.gpu_bytes)
    )
    first = most * max((need.gpu_bytes for _, need in spread), default=0)
    first += sum(math.ceil(count) * need.gpu_bytes for count, need in users if not need.is_spread)
    return f"the {min(machine.gpu_bytes) / 1e9:.1f} GB of a GPU" if first > min(machine.gpu_bytes) else None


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
    options = [packing for packing in options if len(party_sizes(with_packing(spec, packing))) <= MAX_PARTIES]
    options.append({})
    possible = [packing for packing in options if largest_sum(with_packing(spec, packing))[1] <= MAX_PARTIES]
    if not possible:
        return _divided(max(choices, key=len), 1)

    def drawbacks(packing: Mapping[str, int]) -> tuple[bool, bool, float]:
        # Memory may run short, but a choice that rules out every sum is of no use.
        risk = risk_of_few_parties(with_packing(spec, packing))
        return math.isinf(risk), not fits(packing), max(risk, NEGLIGIBLE)

    return min(possible, key=drawbacks)


def risk_of_few_parties(spec: FederatedJobSpec) -> float:
    """Bound the chance that a round selects fewer than ``minParties`` parties; infinite if it always does."""
    if (settings := secure_aggregation(spec.privacy)) is None:
        return 0.0
    sizes = sorted(party_sizes(spec), reverse=True)
    few = settings.min_parties - 1
    selected = clients_per_round(spec)
    if len(sizes) <= few:
        return math.inf
    # Each choice of so few parties holds all participants at most as often as the largest ones do.
    return math.comb(len(sizes), few) * math.comb(sum(sizes[:few]), selected) / math.comb(sum(sizes), selected)


def _divided(sizes: Mapping[str, int], hosts: int) -> dict[str, int]:
    """Share hosts among groups by their sizes, and return the clients of each host, if there are several."""
    total = sum(sizes.values())
    packing = {name: math.ceil(size / max(round(hosts * size / total), 1)) for name, size in sizes.items() if size}
    return {name: clients for name, clients in packing.items() if clients > 1}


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


def packing_note(
    spec: FederatedJobSpec,
    chosen: Mapping[str, int],
    machine: Machine,
    *,
    is_command: bool,
    measured: Mapping[str, Need] | None = None,
) -> str:
    """Say what `choose_packing` chose, and how to override it in a command or in Python."""
    groups = {position: group for position, group in enumerate(spec.client_groups) if group.name in chosen}
    counts = host_counts(with_packing(spec, chosen))
    clients = sum(map(group_size, groups.values()))
    hosts = sum(counts[name] for name in chosen)
    setting = f"--set 'spec.clientGroups[{min(groups)}].clientsPerPod=N'" if is_command else "clients_per_pod=N"
    note = f"{clients} clients run in {hosts} process{'es' * (hosts > 1)}, up to {max(chosen.values())} in each"
    if measured:
        note += f" (a client needs {max(need.peak_bytes for need in measured.values()) / 1e9:.2f} GB)"
    if not any(group.trainer for group in groups.values()):
        return f"{note}; the model is the same; change that with {setting}"
    room = _shortage(spec, measured or {}, machine) or f"{machine.memory_bytes / 1e9:.1f} GB"
    return (
        f"{note}, since one for each would not fit into {room}; change that with "
        f"{setting}; check with `{'fedjob try' if is_command else 'job.try_client()'}` that your trainer shares no "
        "state between clients"
    )


def choose_here(
    job: FederatedJob, machine: Machine, import_path: str, home: Path | None
) -> tuple[dict[str, int], dict[str, Need]]:
    """Return the choice of `choose_packing`, and the needs that were measured for it; none without a ``home``."""
    custom = process_bytes(libraries_of(job, import_path))
    built_in = process_bytes(built_in_libraries(job))
    choose = partial(choose_packing, job.spec, machine, own_bytes=custom, built_in_bytes=built_in)
    chosen = choose()
    counts = host_counts(with_packing(job.spec, chosen))
    processes = {group.name: counts[group.name] for group in job.spec.client_groups if group.external is None}
    measured = measured_needs(job, processes, machine, home, import_path) if home else {}
    if measured:
        chosen = choose(measured=measured)
    return chosen, measured


def _check_gpus(spec: FederatedJobSpec, machine: Machine) -> None:
    """Refuse to start clients that require more GPUs than there are; say what the others get."""
    available = len(machine.gpu_bytes)
    for index, group in enumerate(spec.client_groups):
        path = f"spec.clientGroups[{index}].gpus"
        if 0 < available < group.gpus and group.device is Device.GPU:
            message = f"{group.gpus}, but this machine has {available} of one type; lower it, or use device Auto"
            raise ManifestError([Problem(path, message)])
        if 0 < available < group.gpus:
            inform(f"note: {path}: {group.gpus}, but this machine has {available} of one type, which each client uses")
        elif group.gpus > 1 and group.device is Device.AUTO and not may_have_gpus():
            inform(f"note: {path}: this machine has no GPU; a trainer that splits batches uses {group.gpus} processes")


def packed(
    wanted: FederatedJob, stored: FederatedJob | None, import_path: str, home: Path | None = None
) -> FederatedJob:
    """Return a job with the ``clientsPerPod`` that it runs with here, and report a new choice.

    Args:
        wanted: The job. Its own values come first.
        stored: The run that it resumes. Its values come next; if it is finished, they stay.
        import_path: Folders of its trainers, as in ``PYTHONPATH``.
        home: Start of its relative paths. With it, the clients of a new run may be measured.
    """
    if stored and is_finished(stored.status):
        return packed_like(wanted, stored)
    before = packing_of(stored.spec) if stored else {}
    spec = with_packing(
        wanted.spec, {name: stated or before.get(name) for name, stated in packing_of(wanted.spec).items()}
    )
    machine = this_machine()
    is_command = observer().has_terminal
    _check_gpus(spec, machine)
    job = wanted.model_copy(update={"spec": spec})
    chosen, measured = choose_here(job, machine, import_path, None if stored else home)
    if measured and (room := _shortage(with_packing(spec, chosen), measured, machine)):
        warn(
            f"warning: the clients may not fit into {room}; lower training.batchSize, or the number of their processes"
        )
    if stored and is_sealed(stored):
        chosen = {}
    if chosen and risk_of_few_parties(with_packing(spec, chosen)) > NEGLIGIBLE:
        problem = (
            "the participants of a round may share too few processes for secure aggregation, which costs an attempt"
        )
        warn(f"warning: {problem}; raise roundPolicy.clientsPerRound")
    if chosen:
        note = packing_note(spec, chosen, machine, is_command=is_command, measured=measured)
        may_differ = any(group.trainer for group in spec.client_groups if group.name in chosen)
        if may_differ and not is_command:  # Python shows no notes
            warn(note)
        else:
            inform(f"note: {note}")
    return wanted.model_copy(update={"spec": with_packing(spec, chosen)})
