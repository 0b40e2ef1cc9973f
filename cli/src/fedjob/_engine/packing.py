"""Choose ``clientsPerPod`` for a run on this machine, where a process for each client would not fit.

A *packing* maps the name of a client group to its clients per host. It follows from the machine's cores and memory, and
from each process's need of memory. Under secure aggregation a host counts as one party, and a sum needs between
``minParties`` and `MAX_PARTIES` of them.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from fractions import Fraction
from functools import partial
from pathlib import Path
from typing import Final

from fedjob._engine.client_memory import measured_needs, process_bytes, script_need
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
from fedjob_protocol._registry.references import is_script
from fedjob_protocol._runtime.gpu_driver import may_have_gpus
from fedjob_protocol.config import Device

MAX_UNPACKED: Final = 32
"""Largest job in which each client with a built-in trainer has a process."""
NEGLIGIBLE: Final = 1e-6
"""The accepted chance that the participants of a round are in too few hosts for a secure sum."""


def choose_packing(
    spec: FederatedJobSpec,
    machine: Machine,
    *,
    own_bytes: int,
    built_in_bytes: int,
    measured: Mapping[str, Need] | None = None,
) -> dict[str, int]:
    """Return ``clientsPerPod`` by name, for the groups that have none and need hosts.

    A custom trainer may keep state in its module, which clients of a host would share, and that would change the
    model. So its clients keep their own processes as long as these fit into memory.

    Args:
        spec: A valid spec.
        machine: The machine.
        own_bytes: Memory of a process with a custom trainer.
        built_in_bytes: Memory of one with a built-in trainer.
        measured: Replaces those for some groups, by name.
    """
    groups = [group for group in spec.client_groups if group.external is None]
    needs = {group.name: _assumed_need(group, own_bytes if group.trainer else built_in_bytes) for group in groups}
    needs |= measured or {}
    packable = [group for group in groups if group.clients_per_pod is None and needs[group.name].can_share]
    sizes = {group.name: group_size(group) for group in packable}
    built_in = {group.name: sizes[group.name] for group in groups if group.name in sizes and group.trainer is None}
    hosts = min((_most_hosts(need, machine) for need in needs.values()), default=1)
    if secure_aggregation(spec.privacy):
        return _for_secure_sums(spec, (built_in, sizes), hosts, partial(_fits, spec, needs, machine))
    chosen = _divided(built_in, hosts) if sum(map(group_size, groups)) > MAX_UNPACKED else {}
    if _fits(spec, needs, machine, chosen):
        return chosen
    return _divided(sizes, hosts)  # custom trainers have to share processes too


def _assumed_need(group: ClientGroup, size: int) -> Need:
    """Return the need of a process of ``size`` bytes that has not been measured.

    On a GPU, only the CUDA context of a built-in model counts, since the model adapts to the memory that is left.
    Whether a custom trainer uses a GPU is not known.
    """
    if is_script(group.trainer):
        return script_need(group)
    has_context = group.trainer is None and group.device is not Device.CPU
    return Need(peak_bytes=size, resting_bytes=size, gpu_bytes=CONTEXT_BYTES if has_context else 0)


def _most_hosts(need: Need, machine: Machine) -> int:
    # Hosts get half of the memory; the rest is for their data and the other programs.
    hosts = min(machine.cores, machine.memory_bytes // 2 // need.peak_bytes)
    if need.gpu_bytes and machine.gpu_bytes:
        hosts_per_gpu = min(machine.gpu_bytes) // need.gpu_bytes
        hosts = min(hosts, hosts_per_gpu * len(machine.gpu_bytes) // need.gpus)
    return max(hosts, 1)


def _fits(spec: FederatedJobSpec, needs: Mapping[str, Need], machine: Machine, chosen: Mapping[str, int]) -> bool:
    return _shortage(with_packing(spec, chosen), needs, machine) is None


def _shortage(spec: FederatedJobSpec, needs: Mapping[str, Need], machine: Machine) -> str | None:
    """Name the memory that is too small for the client processes that run at the same time, if one is."""
    counts = host_counts(spec)
    total = max(sum(counts.values()), 1)
    # The shares of all processes that train, and that exist, at one time. Only those that train reach their peak.
    training = Fraction(min(clients_per_round(spec) + over_select(spec), total), total)
    running = training if has_on_demand_pods(spec) else 1
    mean_bytes = {
        name: running * need.resting_bytes + training * (need.peak_bytes - need.resting_bytes)
        for name, need in needs.items()
    }
    if sum(counts[name] * size for name, size in mean_bytes.items()) > machine.memory_bytes:
        return f"{machine.memory_bytes / 1e9:.1f} GB"
    if not machine.gpu_bytes:
        return None
    # PyTorch keeps a GPU's memory between trainings, so all running processes count.
    gpu_count = len(machine.gpu_bytes)
    users = [(running * counts[name], need) for name, need in needs.items() if need.gpu_bytes]
    requested_gpus = {max(group.gpus, 1) for group in spec.client_groups if group.name in needs}
    gpus_per_process = min(max(requested_gpus, default=1), gpu_count)  # assigned, whether it uses them or not
    processes_per_gpu = math.ceil(sum(count for count, _ in users) * gpus_per_process / gpu_count)
    on_fullest_gpu = processes_per_gpu * max((need.gpu_bytes for _, need in users), default=0)
    smallest_gpu = min(machine.gpu_bytes)
    return f"the {smallest_gpu / 1e9:.1f} GB of a GPU" if on_fullest_gpu > smallest_gpu else None


def _for_secure_sums(
    spec: FederatedJobSpec, choices: Sequence[Mapping[str, int]], hosts: int, fits: Callable[[Mapping[str, int]], bool]
) -> dict[str, int]:
    """Choose a packing for secure aggregation, in which each host counts as one party.

    Args:
        spec: A valid spec with secure sums.
        choices: Sizes of the groups to pack, by name; the preferred selection first.
        hosts: Number of hosts that suits the machine.
        fits: Tells whether a packing fits into memory.
    """
    if over_select(spec):
        return {}
    unpacked: dict[str, int] = {}
    if len(party_sizes(spec)) <= MAX_PARTIES and fits(unpacked):
        return unpacked
    # Among equally good options the first wins: the number of hosts that suits the machine, then more, then fewer.
    preferred = min(hosts, MAX_PARTIES)
    counts = (*range(preferred, MAX_PARTIES + 1), *range(preferred - 1, 0, -1))
    options = [_divided(sizes, count) for sizes in choices for count in counts]
    options = [packing for packing in options if len(party_sizes(with_packing(spec, packing))) <= MAX_PARTIES]
    options.append(unpacked)  # it may have any number of processes if few take part in a round
    possible = [packing for packing in options if largest_sum(with_packing(spec, packing))[1] <= MAX_PARTIES]
    if not possible:
        all_groups = max(choices, key=len)
        return _divided(all_groups, hosts=1)

    def drawbacks(packing: Mapping[str, int]) -> tuple[bool, bool, float]:
        # Worst is a packing that never has enough parties, then one that may not fit, then one that sometimes has few.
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
    # A union bound: P(too few) <= (sets of `few` parties) * P(all participants are in the `few` largest parties).
    sets_of_parties = math.comb(len(sizes), few)
    selections_in_largest = math.comb(sum(sizes[:few]), selected)
    all_selections = math.comb(sum(sizes), selected)
    return sets_of_parties * selections_in_largest / all_selections


def _divided(sizes: Mapping[str, int], hosts: int) -> dict[str, int]:
    """Share hosts among groups by their sizes, and return the clients of each host, if there are several."""
    total = sum(sizes.values())
    shares = {name: max(round(hosts * size / total), 1) for name, size in sizes.items() if size}
    packing = {name: math.ceil(sizes[name] / share) for name, share in shares.items()}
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
    processes = "processes" if hosts > 1 else "process"
    note = f"{clients} clients run in {hosts} {processes}, up to {max(chosen.values())} in each"
    if measured:
        note += f" (a client needs {max(need.peak_bytes for need in measured.values()) / 1e9:.2f} GB)"
    if not any(group.trainer for group in groups.values()):
        return f"{note}; the model is the same; change that with {setting}"
    room = _shortage(spec, measured or {}, machine) or f"{machine.memory_bytes / 1e9:.1f} GB"
    return (
        f"{note}, since one for each would not fit into {room}; change that with "
        f"{setting}; check with `{'fedjob check' if is_command else 'job.try_client()'}` that your trainer shares no "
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
        if group.external:  # its GPUs are those of the sites
            continue
        path = f"spec.clientGroups[{index}].gpus"
        nodes = group.nodes or 1
        is_short = 0 < available < group.gpus * nodes
        wanted = f"{group.gpus} on each of {nodes} nodes" if nodes > 1 else group.gpus
        if is_short and group.device is Device.GPU:
            message = f"{wanted}, but this machine has {available} of one type; lower it, or use device Auto"
            raise ManifestError([Problem(path, message)])
        if is_short:
            inform(f"note: {path}: {wanted}, but this machine has {available} of one type, which each client uses")
        elif group.gpus > 1 and group.device is Device.AUTO and not is_script(group.trainer) and not may_have_gpus():
            inform(f"note: {path}: this machine has no GPU; a trainer that splits batches uses {group.gpus} processes")


def _warn_of_many_scripts(spec: FederatedJobSpec, machine: Machine) -> None:
    groups = [group for group in spec.client_groups if is_script(group.trainer) and group.external is None]
    if groups and (room := _shortage(spec, {group.name: script_need(group) for group in groups}, machine)):
        remedy = "use fewer clients, or clientPods: PerRound with roundPolicy.clientsPerRound"
        warn(
            f"warning: each client runs its script in a process of its own, and they may not fit into {room}; {remedy}"
        )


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
    fixed = {name: stated or before.get(name) for name, stated in packing_of(wanted.spec).items()}
    spec = with_packing(wanted.spec, fixed)
    machine = this_machine()
    is_command = observer().has_terminal
    _check_gpus(spec, machine)
    _warn_of_many_scripts(spec, machine)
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
        if may_differ and not is_command:  # the Python API shows only warnings by default
            warn(note)
        else:
            inform(f"note: {note}")
    return wanted.model_copy(update={"spec": with_packing(spec, chosen)})
