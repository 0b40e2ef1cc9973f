"""Find the features of a Flower app that a manifest cannot express, since they need a running `ServerApp`.

``fedjob init --flower`` stops the app where it starts its strategy, and calls these checks with the arguments of that
`Start`, and with the messages that it would send. Each yields phrases for the error, such as "settings per client". A
*stage* is one start of a strategy.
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
from fedjob_client.flower._nodes import Nodes, selected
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


def later_stages() -> Iterator[str]:
    """Read the callers of ``start``: to run them on would save an untrained model over the user's files."""
    for caller in inspect.stack(0):
        grids = {name for name, value in caller.frame.f_locals.items() if isinstance(value, Nodes)}
        if not grids or caller.frame.f_globals.get("__name__", "").startswith(("flwr.", "fedjob_client.")):
            continue
        source = ast.parse("".join(linecache.getlines(caller.filename)))
        calls = (
            node for code in _later(source, caller.lineno, []) for node in ast.walk(code) if isinstance(node, ast.Call)
        )
        arguments = (each for call in calls for each in [*call.args, *(named.value for named in call.keywords)])
        sends = any("send_and_receive" in ast.unparse(code) for code in _later(source, caller.lineno, []))
        if sends or any(isinstance(each, ast.Name) and each.id in grids for each in arguments):
            yield f"several stages ({caller.function} uses the grid again after line {caller.lineno})"


def _later(node: ast.AST, line: int, following: list[ast.AST]) -> list[ast.AST]:
    """Return the statements of a function that can run after a line."""
    if isinstance(node, ast.FunctionDef | ast.Return):
        following = []
    elif isinstance(node, ast.For | ast.While):
        following = [*following, node]
    for name in ("body", "orelse", "finalbody"):
        block = getattr(node, name, [])
        for position, statement in enumerate(block):
            if statement.lineno <= line <= statement.end_lineno:
                rest = block[position + 1 :]
                returns = any(isinstance(each, ast.Return) for each in rest)
                return _later(statement, line, rest if returns else [*following, *rest])
    return following


def value_limits(found: Start, settings: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    """Check the values of model and settings, which cannot be left out."""
    if any(isinstance(value, bytes) for each in settings for value in each.values()):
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
    if any(each != settings[0] for each in settings):
        yield f"settings per client ({name})"
    receivers = {message.metadata.dst_node_id for message in messages}
    if kind == "train" and receivers != set(selected(range(1, clients + 1), len(messages), 0, number)):
        yield f"a choice of clients ({name})"
    model = [array.data for array in (found.arrays or {}).values()]
    for message in messages:
        if message.metadata.message_type != kind:
            yield f"messages of type {message.metadata.message_type} ({name})"
        if len(message.content) > 2 or (
            model and [array.data for array in arrays_in(message.content).values()] != model
        ):
            yield f"messages with other records than the model and its settings ({name})"


def schedule_limits(settings: Sequence[Mapping[str, Any]], counts: Sequence[int], rounds: int) -> Iterator[str]:
    """Check the settings and the numbers of clients of the first trainings."""
    if len(set(counts)) > 1:
        yield "a number of clients that changes between rounds"
    if any(before.keys() - now.keys() for before, now in pairwise(settings)):
        yield "settings that later rounds leave out"
    if rounds > len(settings) and changes_of(settings[len(settings) // 2 :]):
        yield f"settings that change after round {len(settings)}"


def metric_limits(strategy: Any) -> Iterator[str]:
    """Check that the metric functions only take weighted means, as a job does."""
    for name in METRIC_FUNCTIONS:
        function = getattr(strategy, name, None)
        is_own = function and not getattr(function, "__module__", "").startswith("flwr.")
        if function and is_own and not _takes_means(function, getattr(strategy, "weighted_by_key", None)):
            yield f"a metric function that is not a weighted mean ({name})"


def _takes_means(function: Callable[..., Any], key: str | None) -> bool:
    """Call it with made-up replies, which get each metric that it asks for."""
    generator = random.Random(0)  # noqa: S311 - made-up metrics
    metrics: list[dict[str, float]] = [defaultdict(generator.random, loss=generator.random()) for _ in WEIGHTS]
    pairs = list(zip(WEIGHTS, metrics, strict=True))
    names = ["loss"]
    while True:
        try:
            if key is None:
                result = numbers(function(pairs))
            else:
                records = [MetricRecord({name: each[name] for name in names} | {key: weight}) for weight, each in pairs]
                result = numbers(function([RecordDict({"metrics": record}) for record in records], key))
        except KeyError as error:
            if not error.args or error.args[0] in names:
                return False
            names.append(error.args[0])
        except Exception:  # noqa: BLE001 - it needs more than numbers
            return False
        else:
            means = [sum(weight * each[name] for weight, each in pairs) / sum(WEIGHTS) for name in list(metrics[0])]
            return all(any(math.isclose(value, mean, rel_tol=1e-6) for mean in means) for value in result.values())
