"""Wrap the methods of a running Flower strategy: give it the job's model, and collect its metrics.

Under ``fedjob run DIR`` the app's strategy still runs, but the job aggregates and commits each round. The hooks replace
the strategy's result by the committed model. If the app has a *custom* strategy, they first compare the two, and refuse
the app if they differ by more than rounding.

After a resume, finished rounds are replayed from stored replies, which lack the updates. A stored reply is a string if
its client has failed.

``WITH_STATE`` names the strategies that keep a server optimizer's state. The wrappers are on the classes, so that an
app can still copy or pickle its strategy.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from copy import deepcopy
from functools import partial, wraps
from typing import Any, Final
from unittest.mock import patch

import numpy as np
from flwr.app import ArrayRecord
from flwr.common import ndarrays_to_parameters, parameters_to_ndarrays
from flwr.server.strategy import Strategy as LegacyStrategy
from flwr.serverapp.strategy import Strategy

from fedjob_client.errors import TrainerError
from fedjob_client.flower._arrays import arrays_in, filled, places, shared
from fedjob_client.flower._nodes import Refused, is_flowers, sampled_like_jobs
from fedjob_client.flower._replies import measured, numbers
from fedjob_client.flower._rounds import WITH_STATE, Rounds
from fedjob_client.flower._takeover import family
from fedjob_client.trainer import Array, Metrics

RELATIVE_ERROR: Final = 1e-5
ABSOLUTE_ERROR: Final = 1e-6
"""Together, the difference that rounding explains: Flower sums in the type of the arrays."""


def train_metric_function(strategy: Any) -> Any:
    """Return the function that combines the metrics of trainings, if there is one."""
    return getattr(strategy, "train_metrics_aggr_fn", None) or getattr(strategy, "fit_metrics_aggregation_fn", None)


class Hooks:
    """The wrappers for one stage. With ``substitute``, the strategy does not aggregate updates at all."""

    def __init__(self, strategy: Any, rounds: Rounds, *, seed: int, is_custom: bool, substitute: bool) -> None:
        self._strategy = strategy
        self._rounds = rounds
        self._seed = seed
        self._substitute = substitute
        self._is_custom = is_custom
        self._is_legacy = not isinstance(strategy, Strategy)
        self._is_in_flower = False
        self.on_initial: Callable[[Metrics], None] = lambda _: None
        """Gets the server's metrics of the initial model, which a job does not record."""

    @contextmanager
    def installed(self) -> Iterator[None]:
        """Wrap the methods while the block runs."""
        train = "fit" if self._is_legacy else "train"
        aggregate = f"aggregate_{train}"
        hooks = {
            f"configure_{train}": self._configure,
            aggregate: self._aggregate,
            "aggregate_evaluate": self._aggregate_evaluate,
        }
        if self._is_legacy:
            hooks["evaluate"] = self.evaluate
        with ExitStack() as patches:
            for kind in set(family(LegacyStrategy if self._is_legacy else Strategy)):
                if is_flowers(kind) and aggregate in vars(kind):
                    patches.enter_context(_wrapped(kind, aggregate, self._aggregate_in_flower))
            for name, hook in hooks.items():
                if name in vars(self._strategy):
                    patches.enter_context(_assigned(self._strategy, name, hook))
                else:
                    patches.enter_context(_wrapped(type(self._strategy), name, hook, only=self._strategy))
            yield

    def evaluate(self, method: Callable[..., Any], *args: Any, **named: Any) -> Any:
        """Evaluate on the server."""
        result = method(*args, **named)
        metrics = self._numbers(result)
        is_before_round_1 = not self._rounds.number
        if is_before_round_1:
            self.on_initial(metrics)
        # A legacy server calls evaluate even if the app has no function for it; that is no evaluation.
        elif result or not self._is_legacy or getattr(self._strategy, "evaluate_fn", None):
            self._rounds.metrics["server"] = metrics
        return result

    def _configure(self, method: Callable[..., Any], *args: Any, **named: Any) -> list[Any]:
        """Let the strategy create the messages of the next round, which ends the previous one."""
        self._rounds.close()
        with sampled_like_jobs(self._seed, self._rounds.number + 1):
            messages = list(method(*args, **named) or ())
        if not messages:  # the job still has a round, which keeps the model
            self._rounds.train({})
        return messages

    def _aggregate_evaluate(self, method: Callable[..., Any], *args: Any, **named: Any) -> Any:
        result = method(*args, **named)
        # Without a function, a legacy strategy drops all metrics but the loss.
        has_only_loss = self._is_legacy and not result[1]  # its result is (loss, metrics)
        means = self._means() if has_only_loss else {}
        self._rounds.metrics["clients"] = means | self._numbers(result)
        return result

    def _aggregate_in_flower(self, method: Callable[..., Any], *args: Any, **named: Any) -> Any:
        """Give a subclass or wrapper the committed model, so that its checkpoints have the same bits."""
        if self._is_in_flower or not self._is_custom:
            return method(*args, **named)
        self._is_in_flower = True
        try:
            arrays, metrics = method(*args, **named)
        finally:
            self._is_in_flower = False
        # A replay has no updates, so the momentum of Flower's optimizers is wrong from there on.
        is_lost = self._rounds.is_resumed and self._rounds.strategy in WITH_STATE
        strategy = args[0]
        has_state = any(kind.__name__ in WITH_STATE for kind in type(strategy).__mro__)
        cannot_compare = is_lost and has_state
        if arrays and (cannot_compare or self._difference(arrays) is None):
            arrays = self._committed(self._record(arrays))
        return arrays, metrics

    def _aggregate(self, method: Callable[..., Any], *args: Any, **named: Any) -> Any:
        """Return the committed model and the training's metrics, in place of the strategy's aggregation."""
        rounds = self._rounds
        function = train_metric_function(self._strategy)
        contents = [reply for reply in rounds.record.get("train", {}).values() if not isinstance(reply, str)]
        if not contents:
            return method(*args, **named)
        if self._substitute:
            # The arguments are the strategy, the round and the replies, which the legacy API calls results.
            replies = args[2] if len(args) > 2 else named.get("replies", named.get("results"))
            layout = _as_means(arrays_in(contents[0]))
            metrics = self._train_metrics(function, replies)
        else:
            arrays, metrics = method(*args, **named)
            if not arrays and not self._is_custom:
                raise Refused(
                    f"round {rounds.number}: the strategy discards the round, since only {len(contents)} clients "
                    "replied, but the job has committed it; correct the clients, or lower min_completion_rate_fit"
                )
            needs_comparison = self._is_custom and not rounds.is_replay
            is_trusted = arrays and not needs_comparison
            if not is_trusted and (difference := self._difference(arrays)):
                raise Refused(
                    f"round {rounds.number}: strategy {type(self._strategy).__name__} does not aggregate like "
                    f"{rounds.strategy}: {difference}; run the app with flwr run, or accept {rounds.strategy} with "
                    "--replace-aggregation"
                )
            layout = self._record(arrays)
        if rounds.is_replay:
            metrics = rounds.record.get("metrics", metrics)
        rounds.record["metrics"] = deepcopy(metrics)
        if function and not is_flowers(function):
            rounds.metrics["train"] = numbers(metrics or {})
        return self._committed(layout), metrics

    def _train_metrics(self, function: Any, replies: Any) -> Any:
        if self._is_legacy:
            return function([(reply.num_examples, reply.metrics) for _, reply in replies]) if function else {}
        if not function:
            return None
        return function([reply.content for reply in replies if reply.has_content()], self._rounds.weight_key)

    def _difference(self, arrays: Any) -> str | None:
        """Return how the strategy's model differs from the committed one, if it does."""
        if not arrays:
            return "it returned no model"
        record = self._record(arrays)
        rounds = self._rounds
        try:
            model_names = places(record, rounds.model)
        except TrainerError:
            return "it returned other arrays"
        for name, place in model_names.items():
            if self._is_legacy and np.dtype(record[name].dtype).kind in "biu":
                continue  # for integer arrays, Flower's legacy mean also rounds the clients' weights to integers
            base = rounds.base[place] if rounds.strategy in WITH_STATE else None
            if gap := _unexplained_difference(record[name].numpy(), rounds.model[place], base):
                return f"its array {name!r} differs by {gap:.3g}"
        return None

    def _record(self, arrays: Any) -> ArrayRecord:
        return ArrayRecord(parameters_to_ndarrays(arrays)) if self._is_legacy else arrays

    def _committed(self, layout: Mapping[str, Any]) -> Any:
        record = filled(layout, self._rounds.model)
        return ndarrays_to_parameters(record.to_numpy_ndarrays()) if self._is_legacy else record

    def _numbers(self, result: Any) -> Metrics:
        if self._is_legacy and result:
            result = {"loss": result[0], **(result[1] or {})}
        return numbers(result) if isinstance(result, Mapping) else {}

    def _means(self) -> Metrics:
        """Return the weighted mean of each metric of the evaluation, over the clients that report it."""
        replies = self._rounds.record.get("evaluate", {}).values()
        measurements = [measured(reply, self._rounds.weight_key) for reply in replies if not isinstance(reply, str)]
        weighted = [(weight, metrics) for weight, metrics in measurements if weight]
        means = {}
        for name in {name for _, metrics in weighted for name in metrics}:
            reported = [(weight, metrics[name]) for weight, metrics in weighted if name in metrics]
            total_weight = sum(weight for weight, _ in reported)
            means[name] = sum(weight * value for weight, value in reported) / total_weight
        return means


def _as_means(layout: ArrayRecord) -> ArrayRecord:
    """Return a layout with the types that Flower's mean has."""
    means = deepcopy(layout)
    for array in means.values():
        array.dtype = str(np.result_type(array.dtype, 1.0))
    return means


def _unexplained_difference(theirs: Array, ours: Array, base: Array | None) -> float:
    """Return the largest difference between the app's array and the job's, or 0 if rounding explains it.

    Under a server optimizer, ``base`` is the array before the round.
    """
    finite = np.isfinite(ours)
    values = ours[finite]
    gaps = np.abs(shared(theirs)[finite] - values)
    if theirs.dtype.kind in "biu":
        allowed = 1.0
    else:
        relative = max(RELATIVE_ERROR, 8 * float(np.finfo(theirs.dtype).eps))
        allowed = ABSOLUTE_ERROR + relative * float(np.abs(values).max(initial=0))
    if base is None:
        return 0.0 if (gaps <= allowed).all() else float(gaps.max())
    # Adaptive optimizers magnify the rounding of values that hardly move, so those are ignored.
    # At least half of the others have to agree, within 1 % of their step.
    steps = np.abs(values - base[finite])
    has_moved = steps > allowed
    agree = (gaps <= allowed + steps / 100)[has_moved]
    return 0.0 if 2 * agree.sum() >= agree.size else float(gaps.max())


def _assigned(strategy: Any, name: str, hook: Callable[..., Any]) -> Any:
    """Wrap a function that the app has assigned to its strategy."""
    function = getattr(strategy, name)
    return patch.object(strategy, name, partial(hook, lambda _, *args, **named: function(*args, **named), strategy))


def _wrapped(kind: type[Any], name: str, hook: Callable[..., Any], only: Any = None) -> Any:
    """Return a patch that passes the calls of a class's method through a hook: for all objects, or ``only`` one."""
    method = getattr(kind, name)

    @wraps(method)
    def wrapper(owner: Any, *args: Any, **named: Any) -> Any:
        if only is None or owner is only:
            return hook(method, owner, *args, **named)
        return method(owner, *args, **named)

    return patch.object(kind, name, wrapper)
