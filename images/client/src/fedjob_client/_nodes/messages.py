"""The messages between the first node of a client and its further nodes and workers. All of them have one key."""

import pickle
from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any

from fedjob_protocol._runtime.link import Link


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeHello:
    """A further node waits for an `Order`. If its torchrun then ends, it tells why, in a text."""

    node: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Order:
    """Asks a node to run torchrun until its link closes."""

    run_id: str
    """Tells the workers of this start from those of an earlier one."""
    nodes: int
    processes: int
    """On each node."""
    address: str
    """The IP address of the first node, since a site's pods have no resolver."""
    port: int
    store_port: int
    variables: Mapping[str, str]


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerHello:
    """Begins both links of a worker. One has the script's messages, and the *control* link has those below."""

    run_id: str
    rank: int
    is_control: bool
    pid: int
    folder: str
    """The working folder. Each pod has its own copy of the code."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Start:
    """Asks a worker to start a `LocalProcess`. It answers with the id, and sends the `Ending` when there is one."""

    command: tuple[str, ...]
    variables: Mapping[str, str]


class Question(Enum):
    """Asks a worker about its process."""

    STACK = auto()
    CLOCK = auto()


def send(link: Link, message: object) -> None:
    """Send a message; raise `LinkError`."""
    link.send(pickle.dumps(message))


def receive(link: Link) -> Any:
    """Wait for a message; raise `LinkError`."""
    link.wait(None)
    return pickle.loads(link.receive())  # noqa: S301 - from a node of the same client, which runs the same code
