"""Connect Flower's older server API, a `Server` from a ``server_fn``, to the clients of a job.

Such a server calls a proxy for each client in a thread of its own. A job needs all messages of a round at once. So
Flower's ``fit_clients`` and ``evaluate_clients`` are replaced by functions that send them together through `Nodes`,
fedjob's stand-in for Flower's grid.
"""

import sys
from collections.abc import Sequence
from functools import partial
from typing import Any, Final

from flwr.app import Message
from flwr.server import Server
from flwr.server.compat.grid_client_proxy import GridClientProxy

from fedjob_client.flower._nodes import Nodes

SERVERS: Final = sys.modules[Server.__module__]
"""The module of Flower's `Server`, whose functions are replaced."""
CONVERSIONS: Final = sys.modules[GridClientProxy.__module__].compat
"""Flower's conversions between instructions and messages. Their module differs between its versions."""


class _Proxy(GridClientProxy):  # type: ignore[misc]
    """Represents a client to the server, and refuses calls that bypass the replaced functions."""

    def fit(self, *_arguments: Any, **_named: Any) -> None:
        self.grid.refuse(
            "the app's Server sends its own messages to single clients; use Flower's fit_clients and "
            "evaluate_clients, or run the app with flwr run"
        )

    evaluate = fit


def register(manager: Any, nodes: Nodes) -> None:
    """Add all nodes to a client manager."""
    for index in range(nodes.count):
        manager.register(_Proxy(node_id=index + 1, grid=nodes, run_id=0))


def messages_of(kind: str, instructions: Sequence[tuple[Any, Any]], number: int) -> list[Message]:
    """Return the messages for the result of ``configure_fit`` or ``configure_evaluate``."""
    convert = CONVERSIONS.fitins_to_recorddict if kind == "train" else CONVERSIONS.evaluateins_to_recorddict
    return [
        Message(convert(instruction, keep_input=True), proxy.node_id, kind, group_id=str(number))
        for proxy, instruction in instructions
    ]


def send_in_batches() -> None:
    """Make servers send the messages of a round at once instead of one per thread. Call it before the app's imports."""
    for kind, name in (("train", "fit_clients"), ("evaluate", "evaluate_clients")):
        setattr(SERVERS, name, partial(_send, kind, getattr(SERVERS, name)))


def _send(
    kind: str, original: Any, client_instructions: Sequence[Any], max_workers: Any, timeout: Any, group_id: int
) -> Any:
    """Send ``(proxy, instruction)`` pairs together, and return results and failures as Flower's function does."""
    first_proxy = client_instructions[0][0] if client_instructions else None
    if not isinstance(first_proxy, _Proxy):  # not the job's clients, as in a trial with synthetic ones
        return original(client_instructions, max_workers, timeout, group_id)
    proxies = {proxy.node_id: proxy for proxy, _ in client_instructions}
    replies = first_proxy.grid.send_and_receive(messages_of(kind, client_instructions, group_id))
    fit_result = partial(CONVERSIONS.recorddict_to_fitres, keep_input=True)
    convert = fit_result if kind == "train" else CONVERSIONS.recorddict_to_evaluateres
    successes = [reply for reply in replies if reply.has_content()]
    results = [(proxies[reply.metadata.src_node_id], convert(reply.content)) for reply in successes]
    failures = [ValueError(reply.error.reason) for reply in replies if reply.has_error()]
    return results, failures
