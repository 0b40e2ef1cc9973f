"""Start and end the torchrun of one node, with a static rendezvous. Restarts are the client's business."""

import os
import socket
import sys
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from typing import Final

from fedjob_client._nodes import messages
from fedjob_client._nodes.messages import Order
from fedjob_client._remote.variables import script_variables
from fedjob_protocol._runtime.child import Child
from fedjob_protocol._runtime.link import LinkError

PROGRAM: Final = "fedjob_client._nodes.torchrun_program"
WORKER: Final = "fedjob_client._nodes.worker"


class Torchrun:
    """A torchrun whose workers dial the first node. Its link is readable once it has ended. Raises `OSError`.

    Args:
        order: The settings of all nodes.
        node: The number of its node.
        variables: Further variables of this node, among them the key.
        environment: That of the node's program.
        store: On the first node, the listening socket at which the nodes and ranks meet.
        descriptors: On the first node, those that rank 0 inherits.
    """

    def __init__(
        self,
        order: Order,
        node: int,
        variables: Mapping[str, str],
        environment: Mapping[str, str] = os.environ,
        *,
        store: int | None = None,
        descriptors: Sequence[int] = (),
    ) -> None:
        ours, standard_input = socket.socketpair()
        with ours, standard_input, ExitStack() as stack:
            if descriptors:  # torchrun closes all others for its workers, but leaves them its standard input
                socket.send_fds(ours, [b"."], descriptors)
            logs = stack.enter_context(tempfile.TemporaryDirectory(prefix="torchrun-", ignore_cleanup_errors=True))
            worker = [WORKER, str(order.port), *map(str, descriptors)]
            self._child = Child(
                [PROGRAM, "" if store is None else str(store), *_options(order, node, logs), *worker],
                [] if store is None else [store],
                env={**script_variables(environment), **order.variables, **variables},
                stdin=standard_input,
                stdout=2,
            )
            stack.callback(self._child.close)
            self._stack = stack.pop_all()
        self.link = self._child.link

    def reason(self) -> str:
        """Return why it has ended."""
        try:
            return str(messages.receive(self.link))
        except LinkError:
            code = self._child.exit_code() or 0
            return f"it was killed by signal {-code}" if code < 0 else f"it exited with code {code}"

    def kill(self) -> None:
        """End it, from any thread. Its workers have sessions of their own, but notice that."""
        self._child.kill()

    def close(self) -> None:
        """End it, and wait for that."""
        self._stack.close()


def _options(order: Order, node: int, logs: str) -> list[str]:
    options = {
        "nnodes": order.nodes,
        "nproc-per-node": order.processes,
        "node-rank": node,
        "rdzv-backend": "static",
        "rdzv-id": order.run_id,
        "master-addr": order.address,
        "master-port": order.store_port,
        "max-restarts": 0,
        "monitor-interval": 0.1,
        "log-dir": logs,
    }
    return [*(f"--{name}={value}" for name, value in options.items()), "--no-python", sys.executable, "-P", "-m"]
