"""The clients as a `ServerApp` sees them: its grid, and the samples that strategies draw from it.

`Nodes` stands in for Flower's grid, and passes a strategy's messages on to a job. The number of clients is fixed, so an
app that would wait for more is refused.
"""

import inspect
import random
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from hashlib import sha256
from types import SimpleNamespace
from typing import Any, Final, NoReturn
from unittest.mock import patch

from flwr.app import Message, RecordDict
from flwr.server import SimpleClientManager
from flwr.serverapp.strategy import strategy_utils

WAIT_SECONDS: Final = 20.0
WAIT_CALLS: Final = 5
"""An app is taken to wait for more nodes if one of its lines asks for them this often, over more than `WAIT_SECONDS`,
without sending a message in between."""
STRATEGIES_ONLY: Final = "fedjob runs apps that leave their messages to a strategy's start; run this one with flwr run"


class Refused(BaseException):
    """Ends a `ServerApp` that fedjob cannot follow. Not an `Exception`, so that the app does not catch it."""


class Nodes:
    """A grid that carries only the messages of a strategy. Node ``i + 1`` is client i."""

    def __init__(self, count: int) -> None:
        self.count = count
        self.run = SimpleNamespace(run_id=0)
        self.deliver: Callable[[list[Message]], list[Message]] | None = None
        """Returns the replies to messages while a strategy runs."""
        self.refusal: Refused | None = None
        """Kept because a thread of the app may swallow it."""
        self._asked: dict[tuple[str, int], list[float]] = {}
        """The times at which the app has asked for the nodes, by its file and line."""

    def get_node_ids(self) -> list[int]:
        """Return all nodes."""
        caller = sys._getframe(1)  # noqa: SLF001 - documented, and inspect.stack reads all sources
        times = self._asked.setdefault((caller.f_code.co_filename, caller.f_lineno), [])
        times.append(time.monotonic())
        is_outside_strategy = self.deliver is None
        is_polling = len(times) >= WAIT_CALLS and times[-1] - times[0] > WAIT_SECONDS
        if is_outside_strategy and is_polling:
            self.too_few(needed=None)
        return list(range(1, self.count + 1))

    def get_nodes(self) -> list[SimpleNamespace]:
        """Return all nodes as objects."""
        return [SimpleNamespace(node_id=index + 1) for index in range(self.count)]

    def create_message(
        self, content: RecordDict, message_type: str, dst_node_id: int, group_id: str, ttl: float | None = None
    ) -> Message:
        """Create a message in the older way."""
        return Message(content, dst_node_id, message_type, ttl=ttl, group_id=group_id)

    def send_and_receive(self, messages: Iterable[Message], *, timeout: float | None = None) -> list[Message]:
        """Return the replies to a strategy's messages."""
        del timeout  # the job has the deadline
        self._asked.clear()
        if self.refusal:
            raise self.refusal
        if self.deliver is None:
            self.own_messages(messages)
        return self.deliver(list(messages))

    def push_messages(self, messages: Iterable[Message]) -> NoReturn:
        """Refuse the app, since Flower's strategies do not send messages in this way."""
        self.own_messages(messages, "push_messages")

    def own_messages(self, messages: Iterable[Message], method: str = "send_and_receive") -> NoReturn:
        """Refuse messages that are not those of a round."""
        kinds = sorted({message.metadata.message_type for message in messages})
        feature = "queries, as in federated analytics" if any("query" in kind for kind in kinds) else ", ".join(kinds)
        what = f"its own messages ({feature})" if feature else "its own messages"
        self.refuse(f"the ServerApp calls grid.{method} with {what}; {STRATEGIES_ONLY}")

    def too_few(self, needed: int | None) -> NoReturn:
        """Refuse an app that would wait forever."""
        self.refuse(
            f"the ServerApp waits for {needed or 'more'} nodes, but there are {self.count} clients; lower its minimum, "
            f"raise num-supernodes in pyproject.toml, or add --set 'spec.clientGroups[0].replicas={needed or 'N'}'"
        )

    def refuse(self, reason: str) -> NoReturn:
        """End the app."""
        self.refusal = Refused(reason)
        raise self.refusal


def is_flowers(code: Any) -> bool:
    """Return whether a class or function is part of Flower."""
    return str(getattr(code, "__module__", "")).startswith("flwr.")


def check_minimums(strategy: Any, nodes: Nodes) -> None:
    """Refuse a strategy whose evaluation would wait for more nodes, before it trains."""
    is_standard = is_flowers(type(strategy).configure_evaluate)
    needed = getattr(strategy, "min_evaluate_nodes", 0)
    fraction = getattr(strategy, "fraction_evaluate", 0)
    if is_standard and fraction and needed > nodes.count:
        nodes.too_few(max(needed, strategy.min_available_nodes, strategy.min_train_nodes))


@contextmanager
def without_waiting(nodes: Nodes) -> Iterator[None]:
    """Refuse where Flower waits for more nodes, since none will come."""

    def sleep(_seconds: float) -> None:
        waiting_function = inspect.stack(0)[1].frame
        nodes.too_few(waiting_function.f_locals.get("min_available_nodes"))

    def wait_for(_manager: Any, num_clients: int, timeout: float | None = None) -> bool:
        if num_clients > nodes.count and timeout is None:
            nodes.too_few(num_clients)
        return num_clients <= nodes.count

    with patch.object(strategy_utils, "sleep", sleep), patch.object(SimpleClientManager, "wait_for", wait_for):
        yield


def selected(nodes: Iterable[Any], count: int, seed: int, number: int) -> list[Any]:
    """Return the nodes that the operator selects for the round ``number``: the first in the order of a hash."""

    def rank(node: Any) -> bytes:
        client = int(node) - 1
        resample = 0
        return sha256(f"select/{seed}/{number}/{resample}/{client}".encode()).digest()

    return sorted(nodes, key=rank)[:count]


@contextmanager
def sampled_like_jobs(seed: int, number: int) -> Iterator[None]:
    """Make Flower's first sample the one that the operator draws, so that an app and its manifest give one model."""

    def sample(population: Sequence[Any], count: int) -> list[Any]:
        source.sample = random.sample  # for any further sample
        return selected(population, count, seed, number)

    source = SimpleNamespace(sample=sample)
    managers = sys.modules[SimpleClientManager.__module__]
    with patch.object(strategy_utils, "random", source), patch.object(managers, "random", source):
        yield
