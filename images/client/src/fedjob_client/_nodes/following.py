"""The work of a further node: dial the first one, run torchrun as it orders, and begin again when that is over."""

import logging
import time
from collections.abc import Mapping
from contextlib import closing, suppress
from multiprocessing.connection import wait
from typing import Final, NoReturn

from fedjob_client._nodes import messages
from fedjob_client._nodes.links import NodeKey, node_rank
from fedjob_client._nodes.messages import NodeHello, Order
from fedjob_client._nodes.torchrun import Torchrun
from fedjob_client.errors import SettingsError, one_line
from fedjob_protocol._codes.routes import NODE_PORT
from fedjob_protocol._runtime.environment import FIRST_NODE_VARIABLE, NODE_KEY_VARIABLE, NODE_RANK_VARIABLE
from fedjob_protocol._runtime.link import Link, LinkError

RETRY_SECONDS: Final = 0.5

_log = logging.getLogger(__name__)


def follow(environment: Mapping[str, str]) -> NoReturn:
    """Serve the first node for ever, also after it was lost; raise `SettingsError` for wrong variables.

    Each start of the script gets the environment and the working folder as they are then.
    """
    node = node_rank(environment)
    first = environment.get(FIRST_NODE_VARIABLE)
    if not node or not first:
        raise SettingsError(f"a further node needs {NODE_RANK_VARIABLE} above 0, and {FIRST_NODE_VARIABLE}")
    key = NodeKey(environment.get(NODE_KEY_VARIABLE, ""))
    last_problem = None
    while True:
        try:
            with closing(key.dial(first, NODE_PORT, NodeHello(node=node))) as link:
                order: Order = messages.receive(link)
                last_problem = None
                _run(link, order, node, key, environment)
        except LinkError as error:
            if str(error) != last_problem:
                _log.info("node %d waits for the first node at %s: %s", node, first, error)
            last_problem = str(error)
        time.sleep(RETRY_SECONDS)


def _run(first: Link, order: Order, node: int, key: NodeKey, environment: Mapping[str, str]) -> None:
    """Run torchrun until it ends, or the first node closes its link."""
    _log.info("starting torchrun on node %d of %d", node, order.nodes)
    try:
        torchrun = Torchrun(order, node, key.variables, environment)
    except OSError as error:
        messages.send(first, one_line(error))
        return
    with closing(torchrun), suppress(LinkError):
        if first.fileno() in wait([first.fileno(), torchrun.link.fileno()]):
            _log.info("ending the ranks of node %d: the first node has stopped the script, or is lost", node)
            return
        reason = torchrun.reason()
        _log.warning("torchrun has ended: %s", reason)
        messages.send(first, reason)
