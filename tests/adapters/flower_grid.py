"""The reference for Flower apps: the real `ServerApp`, strategy and `ClientApp`, joined by a grid in this process.

Nothing of fedjob takes part. Node ``i + 1`` has ``partition-id`` i, and keeps its context between messages.
"""

import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, chdir, contextmanager
from copy import deepcopy
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from pkgutil import resolve_name
from threading import Lock
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import numpy as np
from flwr.app import Context, Error, Message, RecordDict
from flwr.common import parameters_to_ndarrays
from flwr.common.config import get_fused_config_from_dir, get_project_config
from flwr.server.compat import app as legacy_app
from flwr.serverapp import Grid
from flwr.serverapp.strategy import Strategy


class LocalGrid(Grid):
    """Hands copies of the messages to a `ClientApp`, one at a time. ``before`` sees each first, and may set seeds."""

    def __init__(
        self,
        client: Callable[[Message, Context], Message],
        clients: int,
        run_config: Mapping[str, Any] | None = None,
        before: Callable[[Message], None] = lambda _: None,
    ) -> None:
        if module := sys.modules.get("flwr.supercore.task_identity"):
            module.TaskIdentity.run_id = module.TaskIdentity.node_id = module.TaskIdentity.task_id = 0
        self._client, self._before, self._lock, self._ids = client, before, Lock(), count()
        self._run: Any = SimpleNamespace(run_id=0)
        self._replies: dict[str, Message] = {}
        self.errors: list[Exception] = []
        """Raised by the `ClientApp`; the server got an error reply for each."""
        self.contexts = {
            index + 1: Context(
                0, index + 1, {"partition-id": index, "num-partitions": clients}, RecordDict(), dict(run_config or {})
            )
            for index in range(clients)
        }

    @property
    def run(self) -> Any:
        return self._run

    def set_run(self, run: Any) -> None:
        self._run = run

    def get_node_ids(self) -> list[int]:
        return list(self.contexts)

    def create_message(
        self, content: RecordDict, message_type: str, dst_node_id: int, group_id: str, ttl: float | None = None
    ) -> Message:
        return Message(content, dst_node_id, message_type, ttl=ttl, group_id=group_id)

    def push_messages(self, messages: Iterable[Message]) -> list[str]:
        replies = {str(next(self._ids)): self._answer(message) for message in messages}
        self._replies |= replies
        return list(replies)

    def pull_messages(self, message_ids: Iterable[str]) -> list[Message]:
        return [self._replies.pop(name) for name in message_ids if name in self._replies]

    def send_and_receive(self, messages: Iterable[Message], *, timeout: float | None = None) -> list[Message]:
        del timeout
        return [self._answer(message) for message in sorted(messages, key=lambda item: item.metadata.dst_node_id)]

    def _answer(self, message: Message) -> Message:
        with self._lock:  # a legacy server sends from threads
            self._before(message)
            try:
                return deepcopy(self._client(deepcopy(message), self.contexts[message.metadata.dst_node_id]))
            except Exception as error:  # noqa: BLE001 - as a SuperNode does
                self.errors.append(error)
                return Message(Error(2, repr(error)), reply_to=message)


@dataclass
class Reference:
    """Outcome of an app in Flower."""

    grid: LocalGrid
    results: list[Any] = field(default_factory=list)
    """The `Result` of each call of ``start``, or the `History` of a legacy server."""
    arrays: dict[str, np.ndarray] = field(default_factory=dict)
    """The last model, in the app's order; a list has the names 0, 1 and so on."""


def run_apps(
    server: Any,
    client: Any,
    clients: int,
    run_config: Mapping[str, Any] | None = None,
    before: Callable[[Message], None] = lambda _: None,
) -> Reference:
    """Run a `ServerApp` from start to end."""
    reference = Reference(LocalGrid(client, clients, run_config, before))
    with _recorded(reference):
        server(reference.grid, Context(0, 0, {}, RecordDict(), dict(run_config or {})))
    return reference


def run_folder(folder: Path, clients: int, overrides: Mapping[str, Any] | None = None) -> Reference:
    """Run the app of a ``pyproject.toml`` in its folder, and forget its modules afterwards."""
    folder = folder.resolve()
    apps = get_project_config(folder)["tool"]["flwr"]["app"]["components"]
    config = get_fused_config_from_dir(folder, dict(overrides or {}))
    known = set(sys.modules)
    try:
        with chdir(folder), patch.object(sys, "path", [str(folder), *sys.path]):
            return run_apps(resolve_name(apps["serverapp"]), resolve_name(apps["clientapp"]), clients, config)
    finally:
        for name in set(sys.modules) - known:
            top = folder / name.partition(".")[0]
            if top.is_dir() or top.with_suffix(".py").exists():
                del sys.modules[name]


def subclasses(kind: type) -> set[type]:
    """Return a class and all that derive from it."""
    return {kind}.union(*map(subclasses, kind.__subclasses__()))


@contextmanager
def _recorded(reference: Reference) -> Iterator[None]:
    """Keep what the strategies return, which a `ServerApp` does not pass on."""

    def recording(start: Callable[..., Any]) -> Callable[..., Any]:
        def record(*args: Any, **named: Any) -> Any:
            stage = len(reference.results)
            result = start(*args, **named)
            reference.results[stage:] = [result]  # in place of that of super().start
            if result is not None:
                reference.arrays = {name: array.numpy() for name, array in result.arrays.items()}
            return result

        return record

    def run_fl(server: Any, config: Any, real: Callable[..., Any] = legacy_app.run_fl) -> Any:
        reference.results.append(real(server=server, config=config))
        reference.arrays = {str(index): array for index, array in enumerate(parameters_to_ndarrays(server.parameters))}
        return reference.results[-1]

    with ExitStack() as patches:
        patches.enter_context(patch.object(legacy_app, "run_fl", run_fl))
        for kind in subclasses(Strategy):
            if "start" in vars(kind):
                patches.enter_context(patch.object(kind, "start", recording(kind.start)))
        yield
