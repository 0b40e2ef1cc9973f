"""Run a Flower `ServerApp`, and take over where it starts a strategy.

`run_server` patches ``Strategy.start``, and its counterpart in the legacy API. The caller gets the arguments of each
such call as a `Start`, and a `Loop` that runs the original rounds. ``fedjob run DIR`` runs that loop against a job.
`start` stops the app at that point instead, to read its strategy and initial model.
"""

import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack
from dataclasses import dataclass, field
from functools import wraps
from inspect import Parameter, signature
from pkgutil import resolve_name
from typing import Any, Final, NoReturn, TypeAlias
from unittest.mock import patch

from flwr.app import ArrayRecord, Context, RecordDict
from flwr.common import ndarrays_to_parameters, parameters_to_ndarrays
from flwr.server import Server, ServerConfig
from flwr.server.workflow import DefaultWorkflow, SecAggPlusWorkflow
from flwr.serverapp import ServerApp
from flwr.serverapp.strategy import Strategy

from fedjob_client.errors import TrainerError
from fedjob_client.flower._legacy import SERVERS, register
from fedjob_client.flower._nodes import STRATEGIES_ONLY, Nodes, Refused, without_waiting

SUPERNODES: Final = 10
"""Default number of clients."""
FLOWERS_START: Final = Strategy.start
"""Flower's loop over the rounds, before it is patched."""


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
    timeout: float | None = None
    server: Any = None
    """The `Server` of an app with a ``server_fn``."""
    extra: Mapping[str, Any] = field(default_factory=dict)
    """Further arguments of an overridden ``start``."""


Loop: TypeAlias = Callable[[Start, bool], Any]
"""Runs the rounds of a `Start`. If the second argument is true, it uses Flower's loop even if the app has its own."""


class _Started(BaseException):
    """Stops a `ServerApp`. Not an `Exception`, so that the app does not catch it."""


def load_app(reference: str) -> Any:
    """Import a `ServerApp` or `ClientApp`; raise `TrainerError` if there is none."""
    try:
        return resolve_name(reference)
    except (ModuleNotFoundError, AttributeError, ValueError) as error:
        raise TrainerError(f"Flower app {reference}: {error}") from error


def identify() -> None:
    """Set the identity of this process, which newer versions of Flower need to create messages."""
    if module := sys.modules.get("flwr.supercore.task_identity"):
        identity = module.TaskIdentity
        identity.run_id = identity.node_id = identity.task_id = 0


def start(
    reference: str, run_config: Mapping[str, Any], clients: int = SUPERNODES, look: Callable[[], None] = lambda: None
) -> Start:
    """Run a `ServerApp` until it starts its strategy, and call ``look`` there; raise `TrainerError` if it does not."""

    def stop(call: Start, _loop: Loop) -> NoReturn:
        look()
        raise _Started(call)

    try:
        run_server(reference, run_config, Nodes(clients), stop)
    except _Started as started:
        call: Start = started.args[0]
        return call
    except Refused as refusal:
        raise TrainerError(str(refusal)) from None
    raise TrainerError(f"Flower app {reference} starts no strategy; {STRATEGIES_ONLY}")


def run_server(
    reference: str, run_config: Mapping[str, Any], nodes: Nodes, on_start: Callable[[Start, Loop], Any]
) -> None:
    """Run a `ServerApp` with ``on_start`` in the place of each start of a strategy.

    Raises:
        Refused: It sends its own messages, or waits for more nodes.
    """
    app = load_app(reference)
    identify()
    active: list[Start] = []
    """The start that is running. Calls within it, such as ``super().start()``, are not intercepted."""

    def begin(found: Start, loop: Loop) -> Any:
        active.append(found)
        try:
            return on_start(found, loop)
        finally:
            active.pop()

    def intercept(kind: type[Any]) -> None:
        if original := vars(kind).get("start"):

            @wraps(original)
            def intercepted(*args: Any, **named: Any) -> Any:
                call = None if active else _call(original, args, named, nodes)
                return begin(*call) if call else original(*args, **named)

            patches.enter_context(patch.object(kind, "start", intercepted))

    with ExitStack() as patches:
        for kind in family(Strategy):
            intercept(kind)
        for owner, name, replacement in (
            (Strategy, "__init_subclass__", classmethod(intercept)),  # for classes that its main function defines
            (sys.modules[ServerApp.__module__], "start_grid", lambda **given: begin(*_legacy_call(given, nodes))),
            (DefaultWorkflow, "__call__", _refuse_workflow),
            (SecAggPlusWorkflow, "__call__", _refuse_workflow),
        ):
            patches.enter_context(patch.object(owner, name, replacement))
        patches.enter_context(without_waiting(nodes))
        app(nodes, Context(run_id=0, node_id=0, node_config={}, state=RecordDict(), run_config=dict(run_config)))
    if nodes.refusal:
        raise nodes.refusal


def family(kind: type[Any]) -> Iterator[type[Any]]:
    """Yield a class and all that derive from it."""
    yield kind
    for child in kind.__subclasses__():
        yield from family(child)


def _refuse_workflow(workflow: Any, *_arguments: Any, **_named: Any) -> NoReturn:
    training = getattr(workflow, "fit_workflow", workflow)
    if isinstance(training, SecAggPlusWorkflow):
        raise Refused(
            f"the ServerApp uses secure aggregation ({type(training).__name__}), whose messages fedjob does not "
            "carry; start a plain strategy without the mod, and set spec.privacy.secureAggregation, or use flwr run"
        )
    raise Refused(
        f"the ServerApp sends its own messages in a workflow ({type(workflow).__name__}); return its strategy from a "
        "server_fn, or run this app with flwr run"
    )


def _call(
    method: Callable[..., Any], args: tuple[Any, ...], named: dict[str, Any], nodes: Nodes
) -> tuple[Start, Loop] | None:
    """Convert a call of ``start``; ``None`` for an overridden one that does not name the model and the rounds."""
    bound = signature(method).bind(*args, **named)
    bound.apply_defaults()
    names_by_kind = {parameter.kind: name for name, parameter in bound.signature.parameters.items()}
    args_name = names_by_kind.get(Parameter.VAR_POSITIONAL)
    kwargs_name = names_by_kind.get(Parameter.VAR_KEYWORD)
    keywords = bound.arguments[kwargs_name] if kwargs_name else {}
    arguments = {name: value for name, value in bound.arguments.items() if name != kwargs_name} | keywords
    if not {"initial_arrays", "num_rounds"} <= arguments.keys():
        return None
    usual = signature(FLOWERS_START).parameters.keys()

    def loop(started: Start, is_flowers: bool) -> Any:  # noqa: FBT001 - a Loop
        changed: dict[str, Any] = {"num_rounds": started.rounds}
        if started.evaluate_fn:
            changed["evaluate_fn"] = started.evaluate_fn
        if is_flowers:
            known = {name: arguments[name] for name in usual & arguments.keys()}
            return FLOWERS_START(**known | changed | {"self": started.strategy, "grid": nodes})
        for name, value in changed.items():
            if name in keywords:
                keywords[name] = value
            else:
                bound.arguments[name] = value
        return method(*bound.args, **bound.kwargs)

    started = Start(
        strategy=args[0],
        arrays=arguments["initial_arrays"],
        rounds=arguments["num_rounds"],
        train_config=arguments.get("train_config") or {},
        evaluate_config=arguments.get("evaluate_config") or {},
        evaluate_fn=arguments.get("evaluate_fn"),
        timeout=arguments.get("timeout", 3600),
        extra={name: value for name, value in arguments.items() if name not in usual and name != args_name},
    )
    return started, loop


def _legacy_call(components: Mapping[str, Any], nodes: Nodes) -> tuple[Start, Loop]:
    """Convert the components that a ``server_fn`` returned."""
    server, config = SERVERS.init_defaults(
        components["server"], components["config"], components["strategy"], components["client_manager"]
    )
    strategy = server.strategy
    manager = server.client_manager()
    register(manager, nodes)
    parameters = strategy.initialize_parameters(client_manager=manager)

    def evaluate(round_number: int, arrays: ArrayRecord) -> Mapping[str, Any] | None:
        result = strategy.evaluate(round_number, ndarrays_to_parameters(arrays.to_numpy_ndarrays()))
        if not result:
            return None
        loss, metrics = result[:2]
        return {"loss": loss, **metrics}

    def loop(started: Start, is_flowers: bool) -> None:  # noqa: FBT001 - a Loop
        chosen = Server(client_manager=manager, strategy=strategy) if is_flowers else server
        # Flower's strategies give their initial model only once.
        with patch.object(type(strategy), "initialize_parameters", return_value=parameters):
            SERVERS.run_fl(chosen, ServerConfig(started.rounds, config.round_timeout))

    started = Start(
        strategy=strategy,
        arrays=ArrayRecord(parameters_to_ndarrays(parameters)) if parameters else None,
        rounds=config.num_rounds,
        train_config={},
        evaluate_config={},
        evaluate_fn=evaluate if getattr(strategy, "evaluate_fn", None) else None,
        timeout=config.round_timeout,
        server=server,
    )
    return started, loop
