"""Run a Flower app: its `ClientApp` trains and evaluates, its `ServerApp` creates the initial model.

``fedjob run DIR`` and ``fedjob init --flower DIR`` run ``python -m fedjob_client.flower`` in DIR. It reads strategy,
initial model, rounds and settings from the `ServerApp` without training, for a manifest with ``trainer:
fedjob_client.flower:App``. In its ``model.parameters``, ``serverapp`` and ``clientapp`` are the apps as in
``pyproject.toml``, ``config`` is ``context.run_config``, ``evaluate`` the config record of evaluations, and ``order``
the position of each of the app's arrays among their sorted names. ``training.parameters`` is the config record of
trainings; ``changes`` has the settings that change in later rounds.

Flower (flwr 1.22 or later) is installed with the app. Float16 arrays are sent as float32, integers as float64, so that
their mean is exact. ``context.state`` lasts as long as the client's process.
"""

import json
import os
import re
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from inspect import signature
from itertools import pairwise
from pathlib import Path
from pkgutil import resolve_name
from typing import Any, Final
from unittest.mock import patch

import numpy as np
from flwr.app import Array as FlowerArray
from flwr.app import ArrayRecord, ConfigRecord, Context, Message, RecordDict
from flwr.clientapp.mod import localdp_mod
from flwr.common import Parameters, ndarrays_to_parameters, parameters_to_ndarrays
from flwr.common.config import get_fused_config_from_dir, get_project_config, parse_config_args
from flwr.server import ServerConfig
from flwr.server.strategy import FedAvg as LegacyFedAvg
from flwr.serverapp import ServerApp
from flwr.serverapp.strategy import Strategy

from fedjob_client.data.dataset import seed_everything
from fedjob_client.errors import TrainerError, explained
from fedjob_client.trainer import Array, ClientContext, EvalConfig, Metrics, Params, TrainConfig, Update
from fedjob_protocol.config import Role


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


NEAREST: Final[Mapping[str, tuple[str, Mapping[str, str]]]] = {
    "FedAvg": ("FedAvg", {}),
    "FedProx": ("FedProx", {"mu": "proximal_mu"}),
    "FedAvgM": ("FedAvgM", {"serverLearningRate": "server_learning_rate", "momentum": "server_momentum"}),
    "FedAdam": ("FedAdam", {"serverLearningRate": "eta", "beta1": "beta_1", "beta2": "beta_2", "tau": "tau"}),
    "FedYogi": ("FedYogi", {"serverLearningRate": "eta", "beta1": "beta_1", "beta2": "beta_2", "tau": "tau"}),
    "FedAdagrad": ("FedAdagrad", {"serverLearningRate": "eta", "tau": "tau"}),
    "FedMedian": ("Median", {}),
    "FedTrimmedAvg": ("TrimmedMean", {"trimFraction": "beta"}),
    "Krum": ("Krum", {"byzantine": "num_malicious_nodes"}),
    "MultiKrum": ("MultiKrum", {"byzantine": "num_malicious_nodes", "select": "num_nodes_to_select"}),
}
"""Strategy for each of Flower's, with the attribute for each parameter."""
REFUSED: Final = re.compile("DifferentialPrivacy|DPFedAvg|FedXgb")
"""Strategies without a substitute: their models are protected, or not means."""
ROUND_NAMES: Final = ("server-round", "server_round")
"""Settings with the number of the round, which clients always get."""
MAX_ROUNDS: Final = 1000
"""Rounds whose settings are read. Later rounds use the last ones."""
SUPERNODES: Final = 10
"""Default number of clients, as in Flower's simulations."""


def job_of(folder: Path, run_config: Sequence[str]) -> dict[str, Any]:
    """Convert a Flower app to the name, spec and notes of a job.

    Args:
        folder: Directory with its `pyproject.toml`.
        run_config: Overrides as for `flwr run --run-config`.

    Raises:
        TrainerError: The app is not supported.
    """
    project = get_project_config(folder)
    flower = project["tool"]["flwr"]
    config = get_fused_config_from_dir(folder, parse_config_args(list(run_config) or None))
    apps = flower["app"]["components"]
    found = start(apps["serverapp"], config)
    clients = _supernodes(flower)
    strategy, notes = _strategy(found.strategy)
    sent = _sent(found, "train", clients, min(found.rounds, MAX_ROUNDS))
    train, trained = sent[0]
    ((evaluate, evaluated),) = _sent(found, "evaluate", clients, 1)
    more = {"order": _order(found.arrays or ()), "changes": _changes(sent), "evaluate": evaluate}
    parameters = {**apps, "config": config, **{name: value for name, value in more.items() if value}}
    # A percentage also fits other numbers of clients.
    share = f"{100 * trained // clients}%" if clients <= 100 else trained
    modes = [*(["Evaluator"] if found.evaluate_fn else []), *(["Clients"] if evaluated else [])]
    spec = {
        "rounds": found.rounds,
        "model": {"name": "flower", "parameters": parameters},
        "data": {"name": "flower", "partition": {"scheme": "IID"}},
        **({"training": {"parameters": train}} if train else {}),
        **({"strategy": strategy} if strategy["name"] != "FedAvg" else {}),
        **({"roundPolicy": {"clientsPerRound": share}} if trained < clients else {}),
        "clientGroups": [{"name": "clients", "replicas": clients, "trainer": "fedjob_client.flower:App"}],
        "evaluation": {"modes": modes},
    }
    return {"name": project["project"]["name"], "spec": spec, "notes": notes}


def _supernodes(flower: Mapping[str, Any]) -> int:
    federations = flower.get("federations", {})
    options = federations.get(federations.get("default"), {}).get("options", {})
    return int(options.get("num-supernodes", SUPERNODES))


def _sent(found: Start, kind: str, clients: int, rounds: int) -> list[tuple[dict[str, Any], int]]:
    """Return the settings that a strategy sends in each round, and the number of receivers."""
    strategy, nodes = found.strategy, _Nodes(clients)
    is_new, is_train = isinstance(strategy, Strategy), kind == "train"
    given = ConfigRecord(dict(found.train_config if is_train else found.evaluate_config))
    sent = []
    for number in range(1, rounds + 1):
        if is_new:
            configure = strategy.configure_train if is_train else strategy.configure_evaluate
            messages = list(configure(number, found.arrays, given, nodes))
            records = list(messages[0].content.config_records.values()) if messages else []
        else:
            configure = strategy.configure_fit if is_train else strategy.configure_evaluate
            messages = configure(number, Parameters([], ""), nodes)
            records = [instructions.config for _, instructions in messages[:1]]
        settings = {name: value for record in records for name, value in record.items() if name not in ROUND_NAMES}
        sent.append((settings, len(messages)))
    return sent


def _order(names: Iterable[str]) -> list[int]:
    """Return the position of each name among the sorted ones; nothing if the names are numbers."""
    positions = {name: position for position, name in enumerate(sorted(names))}
    return [] if all(name.isdigit() for name in positions) else [positions[name] for name in names]


def _changes(sent: Sequence[tuple[Mapping[str, Any], int]]) -> dict[str, dict[str, Any]]:
    """Return the settings that change in a round, by its number."""
    changes = {}
    for number, ((before, _), (now, _)) in enumerate(pairwise(sent), start=2):
        if new := {name: value for name, value in now.items() if before.get(name) != value}:
            changes[str(number)] = new
    return changes


def _strategy(strategy: Any) -> tuple[dict[str, Any], list[str]]:
    """Return the job's strategy for one of Flower's, and notes for the user."""
    kinds = [kind for kind in type(strategy).__mro__ if kind.__module__.startswith("flwr.")]
    name = type(strategy).__name__
    if any(REFUSED.match(kind.__name__) for kind in kinds):
        raise TrainerError(f"strategy {name} of the app's ServerApp has no counterpart here; use FedAvg in the app")
    known = next((kind.__name__ for kind in kinds if kind.__name__ in NEAREST), "FedAvg")
    nearest, attributes = NEAREST[known]
    parameters = {ours: _attribute(strategy, theirs) for ours, theirs in attributes.items()}
    is_known = type(strategy) in kinds and name == known
    notes = []
    if not is_known:
        notes.append(
            f"the app's strategy {name} only provides the settings of clients; updates are aggregated by {nearest}"
        )
    if nearest == "FedAdam":
        notes.append("FedAdam here takes larger steps in the first rounds: Flower's corrects the bias of its averages")
    return {"name": nearest, **({"parameters": parameters} if parameters else {})}, notes


def _attribute(strategy: Any, name: str) -> Any:
    older = name.replace("nodes_to_select", "clients_to_keep").replace("nodes", "clients")
    return getattr(strategy, name if hasattr(strategy, name) else older)


EXAMPLES: Final = ("num-examples", "num_examples")
"""Name of the number of examples in replies of the Message API, and of a `NumPyClient`."""
OLDER_PREFIXES: Final = {"train": "fitins.", "evaluate": "evaluateins.", "get_parameters": "getparametersins."}
"""Prefixes of the records in messages to a `ClientApp` with a ``client_fn``."""


class App:
    """Trainer of a Flower app. See the module for the parameters in the context."""

    def __init__(self, context: ClientContext) -> None:
        seed_everything(context.seed)
        self._seed, self._index = context.seed, context.index
        parameters = context.model.parameters
        self._server: str = parameters["serverapp"]
        self._evaluate_config: Mapping[str, Any] = parameters.get("evaluate", {})
        self._changes: Mapping[str, Mapping[str, Any]] = parameters.get("changes", {})
        self._order: Sequence[int] = parameters.get("order", ())
        self._run_config: dict[str, Any] = parameters.get("config", {})
        localdp_mod.add_gaussian_noise_inplace = _add_noise
        self._client = load_app(parameters["clientapp"])
        if torch := sys.modules.get("torch"):
            torch.set_num_threads(context.threads)
        part = context.data.partition
        node = {"partition-id": context.index, "num-partitions": part.count if part else 1}
        self._context = Context(0, context.index + 1, node, RecordDict(), self._run_config)
        self.num_test_examples: int | None = None
        self._evaluate_fn = None
        if context.role is Role.EVALUATOR:
            self._evaluate_fn = self._start(context.seed).evaluate_fn
            if self._evaluate_fn is None:
                raise TrainerError(
                    "the app's ServerApp has no evaluate_fn: set spec.evaluation.modes to [Clients], "
                    "so that each client evaluates on its own held-out examples"
                )

    def init(self, seed: int) -> Params:
        """Return the initial arrays of the `ServerApp`'s strategy, or the client's ``get_parameters``."""
        arrays = self._start(seed).arrays or self._ask("get_parameters", {}, {}, 0)[0]
        if not arrays:
            raise TrainerError(
                "the app has no initial model: give its strategy initial_parameters, or its client get_parameters"
            )
        return _model(arrays)

    def train(self, params: Params, config: TrainConfig) -> Update:
        """Send a message of type ``train`` to the `ClientApp`."""
        seed_everything(config.seed)
        settings = dict(config.parameters)
        for number, new in sorted(self._changes.items(), key=lambda change: int(change[0])):
            settings |= new if int(number) <= config.round else {}
        arrays, metrics = self._ask("train", params, settings, config.round)
        count = next((metrics.pop(name) for name in EXAMPLES if name in metrics), None)
        if count is None:
            raise TrainerError("the ClientApp's reply to train has no metric num-examples, the weight of its update")
        return Update(params=_model(arrays), num_examples=int(count), metrics=metrics)

    def evaluate(self, params: Params, config: EvalConfig) -> Metrics:
        """Send a message of type ``evaluate`` to the `ClientApp`. An evaluator calls the server's ``evaluate_fn``."""
        seed_everything(int(np.random.SeedSequence((self._seed, self._index, config.round)).generate_state(1)[0]))
        if self._evaluate_fn is not None:
            return _numbers(self._evaluate_fn(config.round, _record(params, self._names(params))) or {})
        _, metrics = self._ask("evaluate", params, self._evaluate_config, config.round)
        count = next((metrics.pop(name) for name in EXAMPLES if name in metrics), None)
        self.num_test_examples = None if count is None else int(count)
        return metrics

    def _start(self, seed: int) -> Start:
        load_app(self._server)  # its imports may need the seed
        seed_everything(seed)
        return start(self._server, self._run_config)

    def _ask(
        self, kind: str, params: Params, config: Mapping[str, Any], number: int
    ) -> tuple[Mapping[str, Any], Metrics]:
        """Send a message to the `ClientApp`, and return the arrays and metrics of its reply.

        Mods such as `LocalDpMod` need one record of each kind, with the arrays in the app's order.
        """
        identify()
        names = self._names(params)
        arrays = _record(params, names)
        settings = ConfigRecord({**config, **dict.fromkeys(ROUND_NAMES, number)})
        prefix = OLDER_PREFIXES[kind] if getattr(self._client, "_call", None) else ""  # set if it has a client_fn
        content = {f"{prefix}parameters" if prefix else "arrays": arrays, f"{prefix}config": settings}
        message = Message(RecordDict(content), dst_node_id=self._context.node_id, message_type=kind)
        reply = self._client(message, self._context)
        if reply.has_error():
            raise TrainerError(f"the ClientApp answered {kind} with an error: {reply.error.reason}")
        metrics: Metrics = {}
        for name, record in reply.content.items():
            if not isinstance(record, ArrayRecord) and not name.endswith(".status"):
                metrics |= _numbers(record)
        found: Mapping[str, Any] = next(iter(reply.content.array_records.values()), {})
        if params and found and found.keys() != params.keys():  # named by the server, returned as a list
            found = dict(zip(names, found.values(), strict=True))
        return found, metrics

    def _names(self, params: Params) -> list[str]:
        """Return the names of the arrays in the app's order. The job's model is sorted by name."""
        if all(name.isdigit() for name in params):
            return sorted(params, key=int)
        if len(self._order) != len(params):
            raise TrainerError(
                f"spec.model.parameters.order has {len(self._order)} numbers, the model {len(params)} arrays: write "
                "the manifest again with fedjob init --flower"
            )
        by_name = sorted(params)
        return [by_name[position] for position in self._order]


def _record(params: Params, names: Sequence[str]) -> ArrayRecord:
    return ArrayRecord({str(int(name)) if name.isdigit() else name: FlowerArray(params[name]) for name in names})


def _model(record: Mapping[str, Any]) -> Params:
    """Return arrays by name. Those of a list are named 0000, 0001 and so on, which sorts them."""
    return {f"{int(name):04}" if name.isdigit() else name: _shared(array.numpy()) for name, array in record.items()}


def _shared(array: Array) -> Array:
    """Convert an array to a type that the job's model supports."""
    if array.dtype.kind == "f" and array.dtype.itemsize <= np.dtype(np.float32).itemsize:
        return array.astype(np.float32, copy=False)
    return array.astype(np.float64, copy=False)


def _numbers(record: Mapping[str, Any]) -> Metrics:
    """Return the numbers in a record; those of a list are named ``name.0``, ``name.1`` and so on."""
    numbers: Metrics = {}
    for name, value in record.items():
        parts = (
            {f"{name}.{index}": part for index, part in enumerate(value)} if isinstance(value, list) else {name: value}
        )
        numbers |= {key: float(part) for key, part in parts.items() if isinstance(part, int | float)}
    return numbers


def _add_noise(arrays: list[Array], deviation: float) -> None:
    """Add the noise of `LocalDpMod` from an unseeded generator, since the server knows the job's seed."""
    generator = np.random.default_rng()
    for array in arrays:
        array[...] += generator.normal(0, deviation, array.shape).astype(array.dtype)


def main() -> None:
    """Write the job of the app in the current directory as JSON. Arguments are overrides as for `job_of`."""
    output = os.dup(1)
    os.dup2(2, 1)  # the app may print
    folder = Path.cwd()
    sys.path.insert(0, str(folder))
    try:
        found = job_of(folder, sys.argv[1:])
    except Exception as error:  # noqa: BLE001 - an app may raise anything
        sys.exit(explained(error))
    with os.fdopen(output, "w") as answer:
        json.dump(found, answer)


if __name__ == "__main__":
    main()
