"""Synthetic updates and metrics of clients, and the model that a strategy of fedjob makes of them.

To identify a Flower app's custom strategy, fedjob feeds it these replies, and compares its models with an `Expectation`
for each candidate. An update repeats `PERIOD` values over the whole model, so the expected change is cheap to compute
for any size. ``number`` is the round, and ``position`` a client's index within it.
"""

import random
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Any, Final, Literal, TypeAlias

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats, Values
from fedjob_protocol._registry.builtin import STRATEGIES, implementation
from fedjob_protocol.strategies._krum import Krum
from fedjob_protocol.strategies.strategy import MeanStrategy

Model: TypeAlias = dict[str, np.ndarray[Any, Any]]
Kind: TypeAlias = Literal["numbers", "flags", "texts", "lists"]
"""Type of the metrics, which only the real clients know."""

PERIOD: Final = 251
EXAMPLES: Final = (5000, 3, 1700, 40, 900, 260, 3100)
OUTLIER: Final = -1e5
"""The factor that makes the first client's update an outlier.

That client has a large weight, which keeps the mean far from 0, where Adam would amplify rounding errors.
"""
_METRIC_LEVELS: Final = (0.99, 0.02, 0.6, 40.0, 0.3, 3.0, 900.0)
"""The size of each client's metrics."""


def update(number: int, position: int, *, has_outlier: bool) -> Values:
    """Return the update of a round's n-th client. Later rounds go back and forth, so that the model stays small."""
    direction = (-1) ** ((number - 1) // 2)  # reverses every two rounds
    signs = np.random.default_rng(0).choice([-1.0, 1.0], PERIOD) * direction
    # Multiples of the golden ratio give each client another spread, so that Krum's scores differ.
    spread = 0.15 + 0.35 * ((position + number) * 0.618034 % 1)
    values = 0.2 * signs * (1 + spread * np.random.default_rng((number, position)).uniform(-1, 1, PERIOD))
    return np.asarray(values * (OUTLIER if has_outlier and position == 0 else 1), np.float32)


def examples(position: int) -> int:
    """Return the weight of a round's n-th client."""
    return EXAMPLES[position % len(EXAMPLES)] + position


def metric(kind: Kind, name: str, number: int, position: int) -> Any:
    """Return a metric. Clients lie on both sides of usual thresholds, and the first rounds are the best."""
    name_factor = random.Random(name).uniform(0.99, 1)  # noqa: S311
    level = _METRIC_LEVELS[position % len(_METRIC_LEVELS)] * name_factor
    if number <= 1:  # the best round if higher is better
        value = level
    elif number == 2:  # the best if lower is better
        value = level * 0.01
    else:
        value = level * 0.5
    return {"numbers": value, "flags": position % 2 == 0, "texts": str(position), "lists": [value, 1.0]}[kind]


def is_counter(array: np.ndarray[Any, Any]) -> bool:
    """Return whether an array is a counter, as in BatchNorm. Flower's own strategies disagree about those."""
    return array.ndim == 0 and array.dtype.kind in "iub"


def moved(model: Model, change: Floats | Values) -> Model:
    """Return a model plus a repeated change, in float32 or wider."""
    result = dict(model)
    begin = 0
    for name, array in model.items():
        if not is_counter(array):
            part = np.roll(change, -begin).astype(np.promote_types(array.dtype, np.float32))
            result[name] = np.asarray(array + np.resize(part, array.shape))
            begin += array.size
    return result


def answering(base: type, known: Mapping[str, Any], answer: Callable[[str], Any]) -> Any:
    """Return a dictionary or record that makes up a value for any missing key."""
    record = _answering(base)()
    record.update(known)
    vars(record)["answer"] = answer
    return record


@cache
def _answering(base: type[Any]) -> type[Any]:
    class Answering(base):  # type: ignore[misc]
        def answer(self, _name: str) -> Any:
            """Invent nothing while the record is being filled; `answering` then replaces this method."""

        def __contains__(self, name: object) -> bool:
            return self[str(name)] is not None

        def __getitem__(self, name: str) -> Any:
            try:
                return super().__getitem__(name)
            except KeyError:
                return self.answer(name)

        def get(self, name: str, _default: Any = None, **_: Any) -> Any:
            return self[name]

        @override
        def __reduce__(self) -> tuple[Any, ...]:
            return base, (dict(self),)

    return Answering


@dataclass(frozen=True, slots=True)
class _Updates:
    clients: Sequence[int]
    examples: Sequence[int]
    squared_distances: Floats


class Expectation:
    """Computes the models that one of fedjob's strategies makes of the synthetic updates, round after round."""

    def __init__(self, spec: Mapping[str, Any]) -> None:
        self._name = spec["name"]
        self._is_uniform = spec.get("weighting") == "Uniform"
        parameters = STRATEGIES[self._name].model_validate(spec.get("parameters", {}))
        self._strategy = implementation(self._name)(**dict(parameters))
        initial = getattr(self._strategy, "initial_state", {})
        self._state = {name: np.full(PERIOD, value) for name, value in initial.items()}

    def differing(self, number: int, before: Model, updates: Values, found: Model) -> list[str]:
        """Take the step of a round; return the names of the arrays that the app's strategy made otherwise."""
        elements = sum(array.size for array in before.values() if not is_counter(array))
        outcomes = []
        for change in self._changes(number, updates, elements):
            step = float(np.abs(change).max())
            # Rounding adds up in a state, and may flip the sign in Yogi's rule once the squares have grown.
            roundings = (16 + len(updates) ** 0.5) * (30 if self._state else 1)
            slack = 0.03 * step if self._name == "FedYogi" and number > 5 else 0.0
            outcomes.append(differing(moved(before, change), found, roundings, step, slack))
        return min(outcomes, key=len)

    def _changes(self, number: int, updates: Values, elements: int) -> list[Floats]:
        """Return the change; for Krum also that of the reverse order, since Flower breaks ties by arrival."""
        strategy = self._strategy
        order = list(range(len(updates)))
        weights = [1 if self._is_uniform else examples(position) for position in order]
        if isinstance(strategy, MeanStrategy):
            mean = np.average(updates.astype(np.float64), axis=0, weights=np.array(weights, np.float64))
            self._state = {name: strategy.advance(name, value, mean) for name, value in self._state.items()}
            return [strategy.round_factor(number) * strategy.change(mean, self._state)]
        if not isinstance(strategy, Krum):
            return [strategy.combine(updates)]
        # How often each of the PERIOD values occurs in the whole model, and so counts in a distance.
        repeats = elements // PERIOD + (np.arange(PERIOD) < elements % PERIOD)
        distances = np.array([(np.square(updates - row, dtype=np.float64) * repeats).sum(axis=1) for row in updates])
        changes = []
        for way in (1, -1):
            selection = strategy.select(_Updates(order, weights[::way], distances[::way, ::way]))
            kept = [order[::way][position] for position in selection.kept]
            changes.append(strategy.combine_weighted(updates[kept], [weights[position] for position in kept]))
        return changes


def differing(expected: Model, found: Model, roundings: float = 2, step: float = 0, slack: float = 0) -> list[str]:
    """Return the names of the arrays that are missing, or that differ by more than rounding.

    The tolerance is ``roundings`` errors of float32 at the size of the largest value plus ``step``, one error of the
    array's own type, and ``slack``.
    """
    names = []
    for name, array in expected.items():
        other = found.get(name)
        if is_counter(array):
            continue
        if other is None or other.shape != array.shape:
            names.append(name)
            continue
        scale = float(np.abs(array[np.isfinite(array)]).max(initial=0)) + step
        storage_error = scale * float(np.finfo(other.dtype).eps) if other.dtype.kind in "fc" else 1.0
        tolerance = roundings * scale * float(np.finfo(np.float32).eps) + storage_error + slack
        if not np.allclose(other, array, rtol=0, atol=tolerance, equal_nan=True):
            names.append(name)
    return names
