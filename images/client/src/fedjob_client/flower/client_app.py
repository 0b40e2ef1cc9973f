"""Trainer that runs a `ClientApp`."""

import sys
from collections.abc import Mapping, Sequence
from typing import Any, Final

import numpy as np
from flwr.app import Array as FlowerArray
from flwr.app import ArrayRecord, ConfigRecord, Context, Message, RecordDict
from flwr.clientapp.mod import localdp_mod

from fedjob_client.data.dataset import seed_everything
from fedjob_client.errors import TrainerError
from fedjob_client.flower.manifest import ROUND_NAMES
from fedjob_client.flower.start import Start, identify, load_app, start
from fedjob_client.trainer import Array, ClientContext, EvalConfig, Metrics, Params, TrainConfig, Update
from fedjob_protocol.config import Role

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
