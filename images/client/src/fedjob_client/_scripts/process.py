"""Start the process of a script, or one for each rank of ``torchrunProcesses`` on each of its ``nodes``."""

import os
import socket
import subprocess
from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from fedjob_client._nodes.leading import Plan, are_nodes_local, node_folder, start_ranks
from fedjob_client._nodes.messages import Start, WorkerHello
from fedjob_client._remote.children import Children
from fedjob_client._remote.interface import Watch
from fedjob_client._remote.variables import CLIENT_PREFIX, LOOPBACK, loopback_variables, script_variables
from fedjob_client._scripts.messages import Launch
from fedjob_protocol._runtime.gpu_driver import VISIBLE_VARIABLE
from fedjob_protocol._runtime.lifeline import LIFELINE_VARIABLE
from fedjob_protocol.config import Device

PROGRAM: Final = "fedjob_client.script._program"
DESCRIPTORS: Final = ("step_pipe", "shared_memory", "shared_disk", "store_socket")
"""The fields of a `Launch` that a process inherits from its client."""


def start_script(
    children: Children, command: Sequence[str], launch: Launch, watch: Watch, limit_seconds: float
) -> None:
    """Start a script's file with its arguments; raise `ClientError`. Watch and limit are for the wait for nodes."""
    if launch.ranks is None:
        _start_rank(children, command, launch, {})
    elif launch.nodes == 1:
        _start_on_one_node(children, command, launch, launch.ranks)
    else:
        processes = launch.ranks // launch.nodes
        identity = {name: value for name, value in os.environ.items() if name.startswith(CLIENT_PREFIX)}
        plan = Plan(
            nodes=launch.nodes,
            processes=processes,
            variables=identity | _device_variables(launch),
            descriptors=_descriptors(launch),
            start_of=partial(_start_of, command, launch, processes),
            watch=watch,
            limit_seconds=limit_seconds,
        )
        start_ranks(children, plan)


def _start_on_one_node(children: Children, command: Sequence[str], launch: Launch, ranks: int) -> None:
    with socket.create_server((LOOPBACK, 0)) as store:
        _, port = store.getsockname()
        first = replace(launch, store_socket=store.fileno())
        for rank in range(ranks):
            own = replace(launch, rank=rank, step_pipe=None) if rank else first
            _start_rank(children, command, own, _torchrun_variables(rank, ranks, port))


def _start_rank(children: Children, command: Sequence[str], launch: Launch, variables: dict[str, str]) -> None:
    children.add(
        [PROGRAM, *command],
        launch.rank if (launch.ranks or 1) > 1 else None,
        _descriptors(launch),
        env=script_variables(os.environ) | _device_variables(launch) | launch.variables() | variables,
        stdin=subprocess.DEVNULL if LIFELINE_VARIABLE in os.environ else None,  # for `breakpoint()`
    )


def _start_of(command: Sequence[str], launch: Launch, processes: int, worker: WorkerHello) -> Start:
    """Return the start of one rank among those of several nodes."""
    moved = partial(_moved, Path.cwd(), Path(worker.folder))
    launch = replace(launch, rank=worker.rank, client_pid=worker.pid, folders=tuple(map(moved, launch.folders)))
    if worker.rank:
        launch = replace(launch, **dict.fromkeys(DESCRIPTORS))  # type: ignore[arg-type]
    if launch.tensor_folder and are_nodes_local():
        launch = replace(launch, tensor_folder=node_folder(launch.tensor_folder, worker.rank // processes))
    file, *arguments = command
    return Start(command=(PROGRAM, moved(file), *arguments), variables=launch.variables())


def _moved(ours: Path, theirs: Path, path: str) -> str:
    """Return a path of the job's code as another node has it, in its own working folder."""
    return str(theirs / Path(path).relative_to(ours)) if Path(path).is_relative_to(ours) else path


def _descriptors(launch: Launch) -> list[int]:
    return [descriptor for name in DESCRIPTORS if (descriptor := getattr(launch, name)) is not None]


def _device_variables(launch: Launch) -> dict[str, str]:
    return {VISIBLE_VARIABLE: ""} if launch.context.device is Device.CPU else {}  # scripts take any GPU that they see


def _torchrun_variables(rank: int, ranks: int, port: int) -> dict[str, str]:
    """Return the variables that ``torchrun --standalone`` gives a process, and keep its connections on loopback.

    One node needs no rendezvous, and so saves the time and the memory of torchrun's own process.
    """
    return {
        **dict.fromkeys(("RANK", "LOCAL_RANK", "ROLE_RANK"), str(rank)),
        **dict.fromkeys(("WORLD_SIZE", "LOCAL_WORLD_SIZE", "ROLE_WORLD_SIZE"), str(ranks)),
        **dict.fromkeys(("GROUP_RANK", "TORCHELASTIC_RESTART_COUNT", "TORCHELASTIC_MAX_RESTARTS"), "0"),
        "GROUP_WORLD_SIZE": "1",
        "ROLE_NAME": "default",
        "MASTER_ADDR": LOOPBACK,
        "MASTER_PORT": str(port),
        "TORCHELASTIC_RUN_ID": f"fedjob-{port}",
        "TORCHELASTIC_USE_AGENT_STORE": "True",  # the store exists before the script starts
        **loopback_variables(),
    }
