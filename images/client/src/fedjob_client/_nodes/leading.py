"""The first node's work at each start of a script: gather the nodes, let each run torchrun, and meet the workers."""

import ipaddress
import logging
import math
import os
import secrets
import socket
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from multiprocessing.connection import wait
from pathlib import Path
from typing import Any, Final

from fedjob_client._nodes import messages
from fedjob_client._nodes.distant import DistantProcess
from fedjob_client._nodes.links import NodeKey, node_rank
from fedjob_client._nodes.messages import NodeHello, Order, Start, WorkerHello
from fedjob_client._nodes.torchrun import Torchrun
from fedjob_client._remote.children import WATCH_SECONDS, Children
from fedjob_client._remote.interface import Watch, unwatched
from fedjob_client._remote.tls import TlsLink
from fedjob_client._remote.variables import LOOPBACK, loopback_variables
from fedjob_client.errors import ClientError, NodeLostError
from fedjob_protocol._codes.routes import NODE_PORT
from fedjob_protocol._runtime.environment import FIRST_NODE_VARIABLE, NODE_KEY_VARIABLE
from fedjob_protocol._runtime.gpu_driver import VISIBLE_VARIABLE, gpus_to_divide
from fedjob_protocol._runtime.link import LinkError
from fedjob_protocol._runtime.process import ALL_IPV4, CannotListenError, listen

FIRST_NOTE_SECONDS: Final = 5.0
"""A wait is logged after this time, and again whenever the time has doubled."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """The ranks that a client needs."""

    nodes: int
    processes: int
    """On each node."""
    variables: Mapping[str, str]
    descriptors: Sequence[int]
    """Those that rank 0 inherits."""
    start_of: Callable[[WorkerHello], Start]
    watch: Watch = unwatched
    limit_seconds: float = math.inf


def are_nodes_local() -> bool:
    """Return whether a client has to start its further nodes itself, on this machine."""
    return node_rank(os.environ) is None


def node_folder(tensor_folder: Path, node: int) -> Path:
    """Return the folder for the tensors of a node, where all nodes share the first one's volume."""
    return tensor_folder / f"node-{node}" if node else tensor_folder


def start_ranks(children: Children, plan: Plan) -> None:
    """Add all ranks to some children, in their order; raise `ClientError`, and then end all."""
    nodes = _Nodes(plan)
    children.own(nodes)
    try:
        nodes.start(children)
    except (OSError, LinkError, CannotListenError) as error:
        children.close()
        raise ClientError(f"cannot start the script on {plan.nodes} nodes: {error}") from error
    except BaseException:
        children.close()
        raise


def gpu_shares(gpus: Sequence[str], nodes: int, processes: int) -> list[dict[str, str]]:
    """Return the variable that shows each local node its GPUs. If there are too few, the nodes share them all."""
    share = len(gpus) // nodes
    if share < processes:
        return [{}] * nodes
    return [{VISIBLE_VARIABLE: ",".join(gpus[node * share : (node + 1) * share])} for node in range(nodes)]


class _Nodes:
    """The `Launcher` of one start. It listens only until all workers have come."""

    def __init__(self, plan: Plan) -> None:
        from fedjob_client._remote.identity import new_identity  # noqa: PLC0415 - slow, and only for several nodes

        self._plan = plan
        self._is_local = are_nodes_local()
        self._key = NodeKey(new_identity("node").pem if self._is_local else os.environ.get(NODE_KEY_VARIABLE, ""))
        self._torchruns: dict[int, Torchrun] = {}
        self._followers: dict[int, TlsLink] = {}
        self._is_killed = False
        self._began = time.monotonic()
        self._next_note_seconds = FIRST_NOTE_SECONDS

    def start(self, children: Children) -> None:
        with ExitStack() as links:
            with self._listen() as server:
                address = LOOPBACK if self._is_local else self._gather_nodes(server)
                run_id = self._start_torchruns(address, server.getsockname()[1])
                workers = self._gather_workers(server, run_id, links)
            ranks = range(self._plan.nodes * self._plan.processes)
            for rank in ranks:
                control, hello = workers[rank, True]
                messages.send(control, self._plan.start_of(hello))
            pids = [messages.receive(workers[rank, True][0]) for rank in ranks]
            links.pop_all()
        for rank, pid in enumerate(pids):
            node = rank // self._plan.processes
            process = DistantProcess(
                link=workers[rank, False][0],
                control=workers[rank, True][0],
                pid=pid if node in self._torchruns else None,
            )
            children.adopt(process, f"rank {rank} on node {node}: ")

    def kill(self) -> None:
        self._is_killed = True
        for torchrun in list(self._torchruns.values()):
            torchrun.kill()
        for link in list(self._followers.values()):
            link.shut_down()

    def close(self) -> None:
        for torchrun in self._torchruns.values():
            torchrun.close()
        for link in self._followers.values():
            link.close()

    def _listen(self) -> socket.socket:
        if self._is_local:
            return listen(LOOPBACK, 0)
        try:
            host = str(ipaddress.ip_address(os.environ.get(FIRST_NODE_VARIABLE, "")))
        except ValueError:  # a name
            host = "::" if socket.has_dualstack_ipv6() else ALL_IPV4
        return listen(host, NODE_PORT)

    def _gather_nodes(self, server: socket.socket) -> str:
        """Wait for all further nodes, and return the address at which they reach this one."""
        followers = self._followers
        further = range(1, self._plan.nodes)
        _log.info("waiting for the client's further nodes at port %d", NODE_PORT)
        while missing := [node for node in further if node not in followers]:
            link, hello = self._next_caller(server, f"{_named(missing)} of this client has not connected")
            node = hello.node if isinstance(hello, NodeHello) else 0
            for gone in [other for other, earlier in followers.items() if other == node or earlier.wait(0)]:
                followers.pop(gone).close()
            if link and node in further:
                followers[node] = link
            elif link:
                link.close()
        return followers[1].own_address

    def _start_torchruns(self, address: str, port: int) -> str:
        plan = self._plan
        is_on_loopback = ipaddress.ip_address(address).is_loopback
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        with socket.create_server((address, 0), family=family) as store:
            order = Order(
                run_id=f"fedjob-{secrets.token_hex(8)}",
                nodes=plan.nodes,
                processes=plan.processes,
                address=address,
                port=port,
                store_port=store.getsockname()[1],
                variables={**plan.variables, **(loopback_variables() if is_on_loopback else {})},
            )
            for node, variables in enumerate(self._variables_of_own_nodes()):
                first: dict[str, Any] = {} if node else {"store": store.fileno(), "descriptors": plan.descriptors}
                self._torchruns[node] = Torchrun(order, node, variables | self._key.variables, **first)
        for link in self._followers.values():
            with suppress(LinkError):  # `_check_nodes` names it
                messages.send(link, order)
        return order.run_id

    def _variables_of_own_nodes(self) -> list[dict[str, str]]:
        if not self._is_local:
            return [{}]
        plan = self._plan
        return gpu_shares(gpus_to_divide({**os.environ, **plan.variables}), plan.nodes, plan.processes)

    def _gather_workers(
        self, server: socket.socket, run_id: str, links: ExitStack
    ) -> dict[tuple[int, bool], tuple[TlsLink, WorkerHello]]:
        """Return both links of each worker, by its rank and by whether it is the control link."""
        workers: dict[tuple[int, bool], tuple[TlsLink, WorkerHello]] = {}
        while len(workers) < 2 * self._plan.nodes * self._plan.processes:
            link, hello = self._next_caller(server, "torchrun has not started the ranks of all nodes")
            if link and isinstance(hello, WorkerHello) and hello.run_id == run_id:
                workers[hello.rank, hello.is_control] = links.enter_context(closing(link)), hello
            elif link:
                link.close()
            self._check_nodes()
        return workers

    def _check_nodes(self) -> None:
        """Raise `ClientError` if a node or its torchrun has ended."""
        for node, torchrun in self._torchruns.items():
            if torchrun.link.wait(0):
                raise ClientError(f"torchrun on node {node} has ended before the script began: {torchrun.reason()}")
        for node, link in self._followers.items():
            if not link.wait(0):
                continue
            try:
                reason = messages.receive(link)
            except LinkError as error:
                raise NodeLostError(f"node {node} was lost before the script began: {error}") from None
            raise ClientError(f"torchrun on node {node} has ended before the script began: {reason}")

    def _next_caller(self, server: socket.socket, problem: str) -> tuple[TlsLink | None, object]:
        """Return a caller with its first message, if one comes soon; raise `ClientError` at the limit of the start."""
        self._plan.watch()
        if self._is_killed:
            raise ClientError("the start of the script was ended by its client")
        seconds = time.monotonic() - self._began
        if seconds >= self._plan.limit_seconds:
            remedy = "see the pods and logs of the client's nodes, and whether they may reach each other"
            raise NodeLostError(f"{problem} within {seconds:.0f} s; {remedy}")
        if seconds >= self._next_note_seconds:
            self._next_note_seconds = 2 * seconds
            _log.info("%s after %.0f s", problem, seconds)
        if wait([server], WATCH_SECONDS):
            with suppress(LinkError):  # a stranger, or one that has given up
                return self._key.accept(server)
        return None, None


def _named(nodes: Sequence[int]) -> str:
    first, *others = nodes
    return f"node {first} (and {len(others)} more)" if others else f"node {first}"
