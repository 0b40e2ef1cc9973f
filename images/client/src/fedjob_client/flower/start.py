"""Find out what a `ServerApp` starts its strategy with."""

import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from inspect import signature
from pkgutil import resolve_name
from typing import Any, Final
from unittest.mock import patch

from flwr.app import ArrayRecord, Context, RecordDict
from flwr.common import ndarrays_to_parameters, parameters_to_ndarrays
from flwr.server import ServerConfig
from flwr.server.strategy import FedAvg as LegacyFedAvg
from flwr.serverapp import ServerApp
from flwr.serverapp.strategy import Strategy

from fedjob_client.errors import TrainerError

SUPERNODES: Final = 10
"""Default number of clients, as in Flower's simulations."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Start:
    """Arguments that a `ServerApp` starts its strategy with."""

    strategy: Any
    arrays: ArrayRecord | None
    """Initial model; ``None`` if a client creates it."""
    rounds: int
    train_config: Mapping[str, Any]
    evaluate_config: Mapping[str, Any]
    evaluate_fn: Callable[[int, ArrayRecord], Mapping[str, Any] | None] | None
    """Evaluation on the server."""


class _Started(BaseException):
    """Stops a `ServerApp`. Not an `Exception`, so that the app does not catch it."""


def load_app(reference: str) -> Any:
    """Import a `ServerApp` or `ClientApp`; raise `TrainerError` if there is none."""
    try:
        return resolve_name(reference)
    except (ModuleNotFoundError, AttributeError, ValueError) as error:
        raise TrainerError(f"Flower app {reference}: {error}") from error


def start(reference: str, run_config: Mapping[str, Any]) -> Start:
    """Run a `ServerApp` until it starts its strategy; raise `TrainerError` if it does not."""
    app = load_app(reference)
    identify()
    try:
        with _intercepted_start():
            app(_Nodes(SUPERNODES), Context(0, 0, {}, RecordDict(), dict(run_config)))
    except _Started as started:
        given = started.args[0]
        if "server" in given:
            return _legacy(given["server"], given["config"], given["strategy"])
        return Start(
            strategy=given["self"],
            arrays=given["initial_arrays"],
            rounds=given.get("num_rounds", 3),
            train_config=given.get("train_config") or {},
            evaluate_config=given.get("evaluate_config") or {},
            evaluate_fn=given.get("evaluate_fn"),
        )
    raise TrainerError(f"Flower app {reference} starts no strategy; only apps that leave messages to one can be run")


def identify() -> None:
    """Set the identity of this process, which newer versions of Flower need to create messages."""
    if module := sys.modules.get("flwr.supercore.task_identity"):
        identity = module.TaskIdentity
        identity.run_id = identity.node_id = identity.task_id = 0


@contextmanager
def _intercepted_start() -> Iterator[None]:
    """Replace the functions that start a strategy by ones that raise `_Started` with the arguments."""
    targets = [(kind, "start") for kind in _kinds(Strategy) if "start" in vars(kind)]
    with ExitStack() as patches:
        for owner, name in [*targets, (sys.modules[ServerApp.__module__], "start_grid")]:
            patches.enter_context(patch.object(owner, name, _raiser(getattr(owner, name))))
        yield


def _kinds(kind: type[Any]) -> Iterator[type[Any]]:
    yield kind
    for child in kind.__subclasses__():
        yield from _kinds(child)


def _raiser(function: Callable[..., Any]) -> Callable[..., Any]:
    def raise_started(*args: Any, **named: Any) -> None:
        raise _Started({**signature(function).bind(*args, **named).arguments, **named})

    return raise_started


def _legacy(server: Any, config: ServerConfig | None, strategy: Any) -> Start:
    """Convert the arguments of a `ServerApp` with a ``server_fn``."""
    strategy = strategy or getattr(server, "strategy", None) or LegacyFedAvg()
    parameters = strategy.initialize_parameters(_Nodes(1))

    def evaluate(round_number: int, arrays: ArrayRecord) -> Mapping[str, Any] | None:
        found = strategy.evaluate(round_number, ndarrays_to_parameters(arrays.to_numpy_ndarrays()))
        return found and {"loss": found[0], **found[1]}

    return Start(
        strategy=strategy,
        arrays=ArrayRecord(parameters_to_ndarrays(parameters)) if parameters else None,
        rounds=(config or ServerConfig()).num_rounds,
        train_config={},
        evaluate_config={},
        evaluate_fn=evaluate if getattr(strategy, "evaluate_fn", None) else None,
    )


class _Nodes:
    """Fake nodes for a strategy: a grid, and the client manager of older strategies."""

    def __init__(self, count: int) -> None:
        self._count = count

    def __getattr__(self, name: str) -> Any:
        raise TrainerError(f"the ServerApp calls grid.{name}; only apps that leave messages to a strategy can be run")

    def get_node_ids(self) -> Sequence[int]:
        return range(1, self._count + 1)

    def num_available(self) -> int:
        return self._count

    def sample(self, num_clients: int, *_rest: Any, **_options: Any) -> list[None]:
        return [None] * min(num_clients, self._count)
