"""Find the features of a Flower app that a manifest cannot express, since they need a running `ServerApp`.

``fedjob init --flower`` stops the app where it starts its strategy, and calls these checks with the arguments of that
`Start`, and with the messages that it would send. Each yields phrases for the error, such as "settings per client".
Here the grid is `Nodes`.
"""

import ast
import inspect
import linecache
import math
import random
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Any, Final

from flwr.app import Message, MetricRecord, RecordDict

from fedjob_client.flower._arrays import arrays_in, infinities, model_of
from fedjob_client.flower._nodes import Nodes, is_flowers, selected
from fedjob_client.flower._replies import numbers
from fedjob_client.flower._settings import changes_of, settings_of
from fedjob_client.flower._takeover import Start

METRIC_FUNCTIONS: Final = (
    "train_metrics_aggr_fn",
    "evaluate_metrics_aggr_fn",
    "fit_metrics_aggregation_fn",
    "evaluate_metrics_aggregation_fn",
)
WEIGHTS: Final = (3, 11, 29)
"""The numbers of examples of three synthetic clients, with which metric functions are tried."""


def later_stages() -> Iterator[str]:
    """Check whether the functions that have called ``start`` use the grid again afterwards.

    Their source is read, since letting them continue could save an untrained model over the user's files.
    """
    for caller in inspect.stack(0):
        grids = {name for name, value in caller.frame.f_locals.items() if isinstance(value, Nodes)}
        if not grids or caller.frame.f_globals.get("__name__", "").startswith(("flwr.", "fedjob_client.")):
            continue
        source = ast.parse("".join(linecache.getlines(caller.filename)))
        later_code = _later(source, caller.lineno, following=[])
        calls = [node for code in later_code for node in ast.walk(code) if isinstance(node, ast.Call)]
        arguments = [argument for call in calls for argument in call.args]
        arguments += [keyword.value for call in calls for keyword in call.keywords]
        sends = any("send_and_receive" in ast.unparse(code) for code in later_code)
        passes_grid = any(isinstance(argument, ast.Name) and argument.id in grids for argument in arguments)
        if sends or passes_grid:
            yield f"several stages ({caller.function} uses the grid again after line {caller.lineno})"


def _later(node: ast.AST, line: int, following: list[ast.AST]) -> list[ast.AST]:
    """Return the statements of a function that can run after a line. ``following`` are those after ``node`` itself."""
    if isinstance(node, ast.FunctionDef | ast.Return):
        following = []
    elif isinstance(node, ast.For | ast.While):  # the whole loop may run again
        following = [*following, node]
    for name in ("body", "orelse", "finalbody"):
        block = getattr(node, name, [])
        for position, statement in enumerate(block):
            if statement.lineno <= line <= statement.end_lineno:
                rest = block[position + 1 :]
                returns = any(isinstance(later, ast.Return) for later in rest)
                return _later(statement, line, rest if returns else [*following, *rest])
    return following


def value_limits(found: Start, settings: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    """Check for values in model and settings that a manifest cannot hold. No option can do without these."""
    if any(isinstance(value, bytes) for round_settings in settings for value in round_settings.values()):
        yield "settings that are bytes"
    arrays = found.arrays or {}
    if any("complex" in array.dtype for array in arrays.values()):
        yield "complex arrays"
    if infinities(model_of(arrays)):
        yield "infinite values in the model"


def message_limits(found: Start, number: int, kind: str, messages: Sequence[Message], clients: int) -> Iterator[str]:
    """Check the messages of one training or evaluation, sampled with the seed 0."""
    name = type(found.strategy).__name__
    settings = [settings_of(message) for message in messages]
    if any(client_settings != settings[0] for client_settings in settings):
        yield f"settings per client ({name})"
    receivers = {message.metadata.dst_node_id for message in messages}
    if kind == "train" and receivers != set(selected(range(1, clients + 1), len(messages), seed=0, number=number)):
        yield f"a choice of clients ({name})"
    model = [array.data for array in (found.arrays or {}).values()]
    for message in messages:
        if message.metadata.message_type != kind:
            yield f"messages of type {message.metadata.message_type} ({name})"
        has_further_records = len(message.content) > 2
        sent_arrays = [array.data for array in arrays_in(message.content).values()]
        has_other_arrays = bool(model) and sent_arrays != model
        if has_further_records or has_other_arrays:
            yield f"messages with other records than the model and its settings ({name})"


def schedule_limits(settings: Sequence[Mapping[str, Any]], counts: Sequence[int], rounds: int) -> Iterator[str]:
    """Check the settings and the numbers of clients of the first trainings."""
    if len(set(counts)) > 1:
        yield "a number of clients that changes between rounds"
    if any(before.keys() - now.keys() for before, now in pairwise(settings)):
        yield "settings that later rounds leave out"
    # Settings that still change in the second half of the rounds that were read are likely to change later, too.
    has_unread_rounds = rounds > len(settings)
    if has_unread_rounds and changes_of(settings[len(settings) // 2 :]):
        yield f"settings that change after round {len(settings)}"


def metric_limits(strategy: Any) -> Iterator[str]:
    """Check that the metric functions only take weighted means, as a job does."""
    for name in METRIC_FUNCTIONS:
        function = getattr(strategy, name, None)
        if not function or is_flowers(function):
            continue
        if not _takes_means(function, getattr(strategy, "weighted_by_key", None)):
            yield f"a metric function that is not a weighted mean ({name})"


def _takes_means(function: Callable[..., Any], key: str | None) -> bool:
    """Return whether a metric function gives only weighted means of synthetic replies.

    After a `KeyError`, it is tried again with that metric. ``key`` names the weight, and is ``None`` in the older API.
    """
    generator = random.Random(0)  # noqa: S311 - made-up metrics
    metrics: list[dict[str, float]] = [defaultdict(generator.random, loss=generator.random()) for _ in WEIGHTS]
    pairs = list(zip(WEIGHTS, metrics, strict=True))
    names = ["loss"]
    while True:
        try:
            if key is None:
                result = numbers(function(pairs))
            else:
                records = [
                    MetricRecord({name: values[name] for name in names} | {key: weight}) for weight, values in pairs
                ]
                result = numbers(function([RecordDict({"metrics": record}) for record in records], key))
        except KeyError as error:
            if not error.args or error.args[0] in names:
                return False
            names.append(error.args[0])
        except Exception:  # noqa: BLE001 - it needs more than numbers
            return False
        else:
            means = [sum(weight * values[name] for weight, values in pairs) / sum(WEIGHTS) for name in list(metrics[0])]
            return all(any(math.isclose(value, mean, rel_tol=1e-6) for mean in means) for value in result.values())
