"""Run the real loop of a Flower app's strategy or server against synthetic clients, and watch its models.

A rehearsal's `Scenario` sets the model, the clients and their metrics. After each round, the app's model is compared
with those of some *candidates* among fedjob's strategies, and the `Outcome` says which still agree. This changes the
strategy, so it belongs in a forked process that is thrown away.

The legacy API has a `Server` and proxies in place of a grid and messages.
"""

import hashlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from inspect import signature
from types import SimpleNamespace
from typing import Any, Final

import numpy as np
from flwr import common
from flwr.app import Array, ArrayRecord, ConfigRecord, Message, MetricRecord, RecordDict
from flwr.server import Server, SimpleClientManager
from flwr.serverapp.strategy import Strategy

from fedjob_client.data.dataset import seed_everything
from fedjob_client.flower import _synthetic as made_up
from fedjob_client.flower._limits import METRIC_FUNCTIONS
from fedjob_client.flower._synthetic import Model
from fedjob_client.flower._takeover import Start, identify

OK: Final = common.Status(common.Code.OK, "")
_RECEIVERS: Final = ""
"""In `Outcome.settings`, the name under which the number of a round's clients is kept."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Scenario:
    """The made-up side of a rehearsal."""

    model: Model
    clients: int
    rounds: int
    """Number of rounds to probe. The strategy still gets the app's own number."""
    weight_key: str
    is_live: bool
    """True if the strategy will send the real messages, which may then have any content."""
    has_outlier: bool = False
    kind: made_up.Kind = "numbers"
    names: tuple[str, ...] = ()
    """The metrics that every reply contains. Any other is invented when the strategy looks it up."""
    shift: int = 0
    """Gives each client the metrics of a later one."""
    seed: int = 0
    only_configures: bool = False
    """Ask only for the settings of each round, as is done for a manifest."""


@dataclass(slots=True, kw_only=True)
class Outcome:
    """Observations of a rehearsal."""

    agreeing: list[int]
    """Positions of the strategies of fedjob that made the same models."""
    rounds: int = 0
    arrays: list[str] = field(default_factory=list)
    """Arrays that differed in the last round."""
    digests: list[str] = field(default_factory=list)
    """The digest of the model after each round."""
    asked: set[str] = field(default_factory=set)
    """Metrics that the strategy looked up in replies to training."""
    settings: dict[tuple[int, str], set[str]] = field(default_factory=dict)
    """Values that clients got, by round and name."""
    feature: str = ""
    """Behaviour outside the aggregation that a job does not have."""
    error: str = ""
    missing: str = ""
    """Name of the `KeyError`, if that is the error."""


class _Over(BaseException):
    """Ends a rehearsal. Not an `Exception`, so that the app does not catch it."""


class Rehearsal:
    """One run of a strategy. ``parts`` are the strategy and those that it wraps."""

    def __init__(
        self, found: Start, parts: Sequence[Any], candidates: Sequence[Mapping[str, Any]], scenario: Scenario
    ) -> None:
        self._started = found
        self._parts = parts
        self.scenario = scenario
        self._expectations = [made_up.Expectation(spec) for spec in candidates]
        self.outcome = Outcome(agreeing=list(range(len(candidates))))
        self._model = self._trained = scenario.model
        """The app's current model, and the part of it that the clients of this round train."""
        self._updates: list[Any] = []
        self._batch: object = None
        self._is_over = False

    def run(self) -> Outcome:
        """Run the strategy until it ends, fails or differs."""
        try:
            identify()
            seed_everything(self.scenario.seed)
            final = self._run_strategy() if isinstance(self._started.strategy, Strategy) else self._run_server()
            if not self.scenario.only_configures and not self._is_over:
                self._finish(final)
        except _Over:
            pass
        except (Exception, SystemExit) as error:  # noqa: BLE001 - an app may raise anything
            if not self._is_over:
                self.outcome.error = f"{type(error).__name__}: {' '.join(str(error).split())[:200]}"
                self.outcome.missing = str(error.args[0]) if isinstance(error, KeyError) and error.args else ""
        return self.outcome

    def _run_strategy(self) -> Model | None:
        started = self._started
        grid = _Grid(self)
        arrays = _record(self._model)
        strategy = started.strategy
        config = ConfigRecord(dict(started.train_config))
        if self.scenario.only_configures:
            for number in range(1, self.scenario.rounds + 1):
                messages = strategy.configure_train(number, arrays, config, grid)
                self._note(number, [_settings(message) for message in messages])
            return None
        self._watch("aggregate_train", _arrays, MetricRecord)
        arguments = {
            "grid": grid,
            "initial_arrays": arrays,
            "num_rounds": started.rounds,
            "train_config": config,
            "evaluate_config": ConfigRecord(dict(started.evaluate_config)),
            "evaluate_fn": (lambda *_, **__: self.metrics(MetricRecord)) if started.evaluate_fn else None,
        }
        result = _start(strategy, {**arguments, **started.extra})
        return _arrays(result.arrays) if getattr(result, "arrays", None) else None

    def _run_server(self) -> Model | None:
        strategy = self._started.strategy
        manager = SimpleClientManager()
        initial = _parameters(self._model)
        for node in range(1, self.scenario.clients + 1):
            manager.register(_SyntheticProxy(self, node))
        if self.scenario.only_configures:
            for number in range(1, self.scenario.rounds + 1):
                instructions = strategy.configure_fit(number, initial, manager)
                self._note(number, [instruction.config for _, instruction in instructions])
            return None
        self._watch("aggregate_fit", _listed, dict)

        def evaluate(*_: Any, **__: Any) -> tuple[float, Any]:
            return self.loss(), self.metrics(dict)

        evaluating = [part for part in self._parts if getattr(part, "evaluate_fn", None)]
        for part in evaluating:
            part.evaluate_fn = evaluate
        if not evaluating:  # an overridden evaluate would load the real data
            strategy.evaluate = evaluate
        strategy.initialize_parameters = lambda *_, **__: initial
        server = self._started.server or Server(client_manager=manager, strategy=strategy)
        vars(server).update(_client_manager=manager, max_workers=1)
        server.fit(num_rounds=self._started.rounds, timeout=None)
        return _listed(server.parameters)

    def _watch(self, method: str, convert: Callable[[Any], Model], record: type[Any]) -> None:
        """Check each result of the aggregation, and replace the functions that need real metrics."""
        for part in self._parts:
            for name in METRIC_FUNCTIONS:
                if getattr(part, name, None):
                    setattr(part, name, lambda *_: self.metrics(record))
        aggregate = getattr(self._started.strategy, method)
        is_legacy = record is dict

        def watched(*args: Any, **named: Any) -> Any:
            if self._is_over:  # a legacy server has caught the first `_Over` in a thread, as a client's failure
                raise _Over
            if is_legacy:  # its results come in the order of a set, which would change the rounding
                results = named.get("results", args[1] if len(args) > 1 else [])
                results.sort(key=lambda proxy_and_reply: proxy_and_reply[1].num_examples)
            result = aggregate(*args, **named)
            arrays = result[0]
            self._compare_round(convert(arrays) if arrays else self._model)
            return result

        setattr(self._started.strategy, method, watched)

    def loss(self, position: int = 0) -> Any:
        """Return a made-up loss."""
        return made_up.metric("numbers", "loss", self.outcome.rounds, position)

    def metrics(self, record: type[Any], position: int = 0, *, is_trained: bool = False) -> Any:
        """Return made-up metrics with any name."""
        scenario = self.scenario
        number = self.outcome.rounds

        def answer(name: str) -> Any:
            if is_trained:
                self.outcome.asked.add(name)
            value = made_up.metric(scenario.kind, name, number, position + scenario.shift)
            return int(value) if record is MetricRecord and isinstance(value, bool | str) else value

        weight = {scenario.weight_key: made_up.examples(position)} if record is MetricRecord else {}
        return made_up.answering(record, {name: answer(name) for name in scenario.names} | weight, answer)

    def train(self, batch: object, sent: Sequence[Model], settings: Mapping[str, Any]) -> tuple[Model, int]:
        """Return the next client's arrays, and its position among those of the round, which ``batch`` identifies."""
        first = self._named(sent[0]) if sent else {}
        is_new_round = batch != self._batch
        if is_new_round:
            # If the app's loop aggregates by itself, its result shows only in what it sends next.
            self._compare_round(first)
            self._batch = batch
            self.outcome.rounds += 1
            is_part = first and all(
                name in self._model and self._model[name].shape == first[name].shape for name in first
            )
            self._trained = {name: self._model[name] for name in first} if is_part else self._model
            if self.outcome.rounds > self._started.rounds:
                self.stop("trains more often than once in a round")
        if not self.scenario.is_live and (len(sent) != 1 or made_up.differing(self._model, first)):
            self.stop("sends its clients other arrays than the aggregated model")
        position = len(self._updates)
        self._note(self.outcome.rounds, [settings])
        self.outcome.settings[self.outcome.rounds, _RECEIVERS] = {str(position + 1)}
        self._updates.append(made_up.update(self.outcome.rounds, position, has_outlier=self.scenario.has_outlier))
        return made_up.moved(self._trained, self._updates[-1]), position

    def stop(self, feature: str = "") -> None:
        """End the rehearsal."""
        if not self._is_over:
            self._is_over = True
            self.outcome.feature = feature
        raise _Over

    def _note(self, number: int, messages: Sequence[Mapping[str, Any]]) -> None:
        """Record the settings in a round's messages, and how many there are."""
        for settings in messages:
            self.outcome.settings[number, _RECEIVERS] = {str(len(messages))}
            for name, value in settings.items():
                self.outcome.settings.setdefault((number, name), set()).add(repr(value))

    def _named(self, model: Model) -> Model:
        """Restore the names of arrays that went through a list."""
        is_list = len(model) == len(self._model) and model.keys().isdisjoint(self._model)
        return dict(zip(self._model, model.values(), strict=True)) if is_list else model

    def _compare_round(self, model: Model) -> None:
        """Compare the result of the open round, if there is one."""
        if not self._updates:
            return
        outcome = self.outcome
        model = self._named(model)
        updates = np.array(self._updates)
        outcome.digests.append(_digest(model))
        differing = {
            index: self._expectations[index].differing(outcome.rounds, self._trained, updates, model)
            for index in outcome.agreeing
        }
        outcome.agreeing = [index for index, names in differing.items() if not names]
        outcome.arrays = min(differing.values(), key=len)
        self._model = self._model | model
        self._updates = []
        has_probed_enough = outcome.rounds >= self.scenario.rounds
        would_continue = outcome.rounds < self._started.rounds
        if not outcome.agreeing or (has_probed_enough and would_continue):
            self.stop()

    def _finish(self, final: Model | None) -> None:
        """Check the model that the app's loop has returned, and that it has run all rounds."""
        is_live = self.scenario.is_live
        if final:
            self._compare_round(final)
            is_earlier = _digest(final) in self.outcome.digests
            is_changed = bool(made_up.differing(self._model, self._model | self._named(final)))
            is_allowed = is_live and is_earlier  # a strategy that really runs may return its best model
            if is_changed and not is_allowed:
                self.stop("returns an earlier model" if is_earlier else "changes the model after the aggregation")
        if not is_live and self.outcome.rounds < self._started.rounds:
            self.stop("stops early or skips rounds")


class _Grid:
    """Made-up clients of the Message API."""

    run = SimpleNamespace(run_id=0)

    def __init__(self, rehearsal: Rehearsal) -> None:
        self._rehearsal = rehearsal
        self._replies: list[Message] = []

    def get_node_ids(self) -> list[int]:
        return list(range(1, self._rehearsal.scenario.clients + 1))

    def push_messages(self, messages: Iterable[Message]) -> list[str]:
        self._replies = self.send_and_receive(messages)
        return [str(index) for index in range(len(self._replies))]

    def pull_messages(self, message_ids: Iterable[str]) -> list[Message]:
        return [self._replies[int(index)] for index in message_ids]

    def send_and_receive(self, messages: Iterable[Message], **_: Any) -> list[Message]:
        batch = object()
        messages = sorted(messages, key=lambda message: message.metadata.dst_node_id)
        return [self._reply(message, position, batch) for position, message in enumerate(messages)]

    def _reply(self, message: Message, position: int, batch: object) -> Message:
        rehearsal = self._rehearsal
        kind = message.metadata.message_type.partition(".")[0]
        if kind not in ("train", "evaluate"):
            rehearsal.stop(f"sends its own messages, of type {message.metadata.message_type}")
        metrics = partial(rehearsal.metrics, position=position, is_trained=kind == "train")
        records = {}
        if kind == "train":
            sent = message.content.array_records
            model, _ = rehearsal.train(batch, [_arrays(record) for record in sent.values()], _settings(message))
            records[next(iter(sent), "arrays")] = _record(model)
        records |= {"metrics": metrics(MetricRecord), "config": metrics(ConfigRecord)}

        def guess(name: str) -> Any:
            """Return the record that the strategy probably means by a name which only its own clients know."""
            is_model = any(word in name for word in ("array", "model", "param", "weights"))
            if is_model:
                return next(iter(records.values()))
            return records["metrics"] if "metric" in name else records["config"]

        return Message(made_up.answering(RecordDict, records, guess), reply_to=message)


class _SyntheticProxy:
    """A made-up client of a legacy server."""

    def __init__(self, rehearsal: Rehearsal, node: int) -> None:
        self._rehearsal = rehearsal
        self.node_id = node
        self.cid = str(node)
        self.properties: dict[str, Any] = {}

    def fit(self, ins: Any, timeout: object = None, group_id: object = None) -> Any:  # noqa: ARG002 - Flower's names
        model, position = self._rehearsal.train(("round", group_id), [_listed(ins.parameters)], ins.config)
        metrics = self._rehearsal.metrics(dict, position, is_trained=True)
        return common.FitRes(OK, _parameters(model), made_up.examples(position), metrics)

    def evaluate(self, *_: Any, **__: Any) -> Any:
        rehearsal = self._rehearsal
        at = self.node_id - 1
        return common.EvaluateRes(OK, rehearsal.loss(at), made_up.examples(at), rehearsal.metrics(dict, at))

    def get_parameters(self, *_: Any, **__: Any) -> Any:
        return common.GetParametersRes(OK, _parameters(self._rehearsal.scenario.model))

    def get_properties(self, *_: Any, **__: Any) -> None:
        self._rehearsal.stop("sends its own messages, of type get_properties")


def _start(strategy: Any, arguments: Mapping[str, Any]) -> Any:
    """Call the outermost ``start`` that takes the model and the rounds by Flower's names."""
    for method in (vars(kind)["start"] for kind in type(strategy).__mro__ if "start" in vars(kind)):
        accepted = signature(method).parameters
        if any(parameter.kind is parameter.VAR_KEYWORD for parameter in accepted.values()):
            return method(strategy, **arguments)
        if {"initial_arrays", "num_rounds"} <= accepted.keys():
            return method(strategy, **{name: value for name, value in arguments.items() if name in accepted})
    raise TypeError("start does not take initial_arrays and num_rounds")


def _settings(message: Message) -> dict[str, Any]:
    return {name: value for record in message.content.config_records.values() for name, value in record.items()}


def _record(model: Model) -> ArrayRecord:
    return ArrayRecord({name: Array(array) for name, array in model.items()})


def _arrays(record: ArrayRecord) -> Model:
    return {name: array.numpy() for name, array in record.items()}


def _parameters(model: Model) -> Any:
    return common.ndarrays_to_parameters(list(model.values()))


def _listed(parameters: Any) -> Model:
    return {str(index): array for index, array in enumerate(common.parameters_to_ndarrays(parameters))}


def _digest(model: Model) -> str:
    return hashlib.sha256(b"".join(hashlib.sha256(array.tobytes()).digest() for array in model.values())).hexdigest()
