"""Estimate the memory of a client's process, from which a local run decides how many clients share one.

Usually the client's largest library gives the estimate. If clients train with PyTorch and the machine may be too small,
a child process measures the *need* of one: its memory at rest, at its peak, and on a GPU. A client with several GPUs
has one process, a *rank*, for each. A *forked* client shares the imported libraries with the others, and so is smaller.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from fedjob._engine.preloading import built_in_libraries, libraries_of, shared_libraries
from fedjob._errors import ProgramError
from fedjob._local.machine import Machine
from fedjob._local.processes import BASE_SECONDS, TASK_SECONDS, run_module
from fedjob._manifest.flower import FLOWER_TRAINER
from fedjob._manifest.reading import with_layout
from fedjob._manifest.workload import drafting_of
from fedjob._observer import inform
from fedjob_operator._api.resolve import processes_of, training_of
from fedjob_operator._api.spec import ClientGroup
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.config import client_config
from fedjob_operator._core.state.clients import client_group
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._core.steps.tasks import training_config
from fedjob_protocol._messages.memory_probe import Need, NeedQuestion
from fedjob_protocol._registry.references import is_script
from fedjob_protocol._runtime.system import HAS_FORK_SERVER
from fedjob_protocol.config import Device

PROGRAM: Final = "fedjob_client._checks.memory_probe"
FORKED_MEGABYTES: Final = {"numpy": 22, "sklearn": 22, "torch": 160}
"""Memory of a forked client without its data, by its largest library."""
SPAWNED_MEGABYTES: Final = {"numpy": 60, "sklearn": 120, "torch": 280}
"""Memory of a client that starts without a fork server, without its data, by its largest library."""
COPIED_BYTES: Final = 100 * 10**6
"""Added to a measured, forked client, for the shared pages of PyTorch that it copies and for its HTTP server."""
AMPLE_BYTES: Final = 2 * 10**9
"""The memory for each process from which a custom trainer is not measured, since that takes seconds."""


def process_bytes(libraries: Collection[str], *, is_forked: bool = HAS_FORK_SERVER) -> int:
    """Estimate the memory of a client process that imports some libraries."""
    megabytes = FORKED_MEGABYTES if is_forked else SPAWNED_MEGABYTES
    return max(megabytes.get(name, 0) for name in ("numpy", *libraries)) * 10**6


def script_need(group: ClientGroup) -> Need:
    """Estimate the memory of a client and its script, whose processes each import PyTorch anew."""
    nodes = group.nodes or 1
    ranks = nodes * (processes_of(group) or 1)
    with_torch = process_bytes(["torch"], is_forked=False)
    size = process_bytes([]) + ranks * with_torch
    if nodes > 1:  # each has a torchrun, and each rank a worker
        size += nodes * with_torch + ranks * process_bytes([], is_forked=False)
    return Need(peak_bytes=size, resting_bytes=size, can_share=False)


def measured_needs(
    job: FederatedJob, processes: Mapping[str, int], machine: Machine, home: Path, import_path: str
) -> dict[str, Need]:
    """Return the needs of groups that train with PyTorch, by name; none if they have ample room.

    Args:
        job: The job.
        processes: Number of processes of each group on this machine, as long as nothing is measured.
        machine: The machine.
        home: Start of relative paths.
        import_path: Folders of the trainers, as in ``PYTHONPATH``.
    """
    custom_has_torch = "torch" in libraries_of(job, import_path)
    built_in_has_torch = "torch" in built_in_libraries(job)
    groups = []
    for group in job.spec.client_groups:
        if is_script(group.trainer):  # its clients never share a process, so there is nothing to choose
            continue
        has_torch = custom_has_torch if group.trainer else built_in_has_torch
        # A Flower app is not measured, since its initial model runs the ServerApp.
        if processes.get(group.name) and has_torch and group.trainer != FLOWER_TRAINER:
            groups.append(group)
    user_has_chosen = all(group.clients_per_pod for group in groups)
    if user_has_chosen or _have_ample_room(job, groups, processes, machine, home):
        return {}
    job = with_layout(job)  # gives each group its range of client indices
    by_kind: dict[object, Need | None] = {}  # groups with the same trainer, devices and batches are measured once
    needs = {}
    for entry in job.status.layout:
        if entry.count and (group := client_group(job, entry.first)) in groups:
            kind = (group.trainer, group.device, group.gpus, training_of(job.spec, group).batch_size)
            if kind not in by_kind:
                by_kind[kind] = _measured(job, entry.first, home, import_path)
            if need := by_kind[kind]:
                needs[group.name] = need
    return needs


def _have_ample_room(
    job: FederatedJob, groups: Collection[ClientGroup], processes: Mapping[str, int], machine: Machine, home: Path
) -> bool:
    if sum(processes[group.name] for group in groups) < 2:  # there is nothing to choose
        return True
    ranks = {group.name: processes[group.name] * max(group.gpus, 1) for group in groups}
    gpu_ranks = sum(ranks[group.name] for group in groups if group.device is not Device.CPU)
    must_share_gpus = 0 < len(machine.gpu_bytes) < gpu_ranks
    if must_share_gpus:
        return False
    needed = sum(ranks[group.name] * AMPLE_BYTES for group in groups if group.trainer)
    if built_in_ranks := sum(ranks[group.name] for group in groups if not group.trainer):
        ample_bytes = drafting_of(job.spec).ample_memory(job.spec, home)
        if ample_bytes is None:
            return False
        needed += built_in_ranks * ample_bytes
    if job.spec.training.local_baseline:  # each client also trains a model alone, which at most doubles its memory
        needed *= 2
    return needed <= machine.memory_bytes


def _measured(job: FederatedJob, index: int, home: Path, import_path: str) -> Need | None:
    group = client_group(job, index)
    config = client_config(job, role=PodRole.CLIENT, index=index, trainer_path=import_path)
    question = NeedQuestion(
        config=config.model_copy(update={"privacy": None}),  # nothing leaves the process
        training=training_config(job, round_number=1, index=index),
        gpus=group.gpus,
        libraries=tuple(shared_libraries(job, import_path) if HAS_FORK_SERVER else ["torch"]),
    )
    task = f"measuring the memory of client {index}"
    text = question.model_dump_json(by_alias=True, exclude_none=True)
    try:
        done = run_module(
            PROGRAM, folder=home, task=task, text=text, seconds=TASK_SECONDS if group.trainer else BASE_SECONDS
        )
        problem = done.stderr if done.returncode else None
    except ProgramError as error:
        problem = str(error)
    if problem is None:
        with suppress(ValueError, IndexError):
            return _with_imports(Need.model_validate_json(done.stdout.splitlines()[-1]))
    inform(f"note: {task} failed ({problem or 'no answer'}); if memory runs short, set clientsPerPod")
    return None


def _with_imports(need: Need) -> Need:
    """Add the memory of the libraries, which the measurement leaves out."""
    imports = COPIED_BYTES if HAS_FORK_SERVER else process_bytes(["torch"])
    least = process_bytes(["torch"])
    peak = max(need.peak_bytes + imports, least)
    resting = max(need.resting_bytes + imports, least)
    return need.model_copy(update={"peak_bytes": peak, "resting_bytes": resting})
