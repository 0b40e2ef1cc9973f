"""The algorithms behind all strategies: clients train and send their update, and a strategy combines the updates."""

from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import Any, Protocol

import numpy as np
from typing_extensions import override

from fedjob_protocol._numerics.array_types import Floats, Values
from fedjob_protocol._numerics.tensors import DType, TensorSchema, TensorSpec
from fedjob_protocol._steps.lazy_arrays import Tensors, narrowed
from fedjob_protocol.algorithms import UPDATE, Algorithm, AlgorithmError, Channel, Each, Mean, State, Totals
from fedjob_protocol.algorithms._traits import AVERAGING, ROBUST_AVERAGING
from fedjob_protocol.strategies.strategy import Finding, MeanStrategy, RobustStrategy, Updates


class Averaging(Algorithm):
    """Move the model by a strategy's function of the mean update."""

    traits = AVERAGING

    def __init__(self, strategy: MeanStrategy) -> None:
        self.strategy = strategy

    @override
    def ask(self, state: State) -> Mapping[str, Channel]:
        return {UPDATE: Mean(about="an update of the model")}

    @override
    def update(self, state: State, totals: Totals) -> State:
        strategy, model, means = self.strategy, Tensors.of(state.model), Tensors.of(totals[UPDATE])
        before, factor = Tensors.of(state.arrays), float(strategy.round_factor(state.round))
        # Each array of the strategy is one flat tensor, in float64 if any of the model's tensors is.
        dtype = DType.F64 if any(spec.dtype is DType.F64 for spec in model.schema.tensors) else DType.F32
        specs = [TensorSpec(name=name, dtype=dtype, shape=(model.schema.elements,)) for name in strategy.initial_state]
        if specs and before and before.schema != TensorSchema.of(specs):
            raise AlgorithmError("the last round was committed with a state that does not match the current strategy")

        def advanced(name: str, begin: int, mean: Floats) -> Floats:
            old = before.read(name, begin, mean.size) if before else np.full(mean.size, strategy.initial_state[name])
            return checked(strategy.advance(name, old.astype(np.float64), mean), mean.size, strategy)

        def moved(tensor: str, begin: int, count: int) -> Floats:
            change = mean = np.asarray(means.read(tensor, begin, count), dtype=np.float64)
            if tensor not in state.statistics:  # momentum would carry a variance below zero
                at = model.begins[tensor] + begin
                own = {spec.name: narrowed(spec, advanced(spec.name, at, mean)).astype(np.float64) for spec in specs}
                change = checked(strategy.change_of(tensor, mean, MappingProxyType(own)), count, strategy)
                change = change if factor == 1.0 else factor * change
            return change + model.read(tensor, begin, count)

        arrays = Tensors(TensorSchema.of(specs), lambda name, at, count: advanced(name, at, means.flat(at, count)))
        return state.replace(model=Tensors(model.schema, moved), arrays=arrays)


class KeptUpdates(Updates, Protocol):
    """The total of ``Each(None)``. Elements are counted over all tensors."""

    findings: dict[int, Finding]
    """Remarks by position, for the record of the round."""

    @property
    def block_elements(self) -> int:
        """Number of elements of each update to read at a time."""

    def read(self, positions: Sequence[int], begin: int, count: int) -> Values:
        """Return some consecutive elements of some updates."""


class RobustAveraging(Algorithm):
    """Move the model by a strategy's function of all single updates."""

    traits = ROBUST_AVERAGING

    def __init__(self, strategy: RobustStrategy) -> None:
        self.strategy = strategy

    @override
    def ask(self, state: State) -> Mapping[str, Channel]:
        return {UPDATE: Each(None, about="an update of the model")}

    @override
    def update(self, state: State, totals: Totals) -> State:
        updates: KeptUpdates = totals[UPDATE]
        strategy, model, number = self.strategy, Tensors.of(state.model), len(updates.clients)
        if number < strategy.least_updates:
            raise AlgorithmError(f"{number} clients have examples, but the strategy needs {strategy.least_updates}")
        selection = strategy.select(updates)
        kept = sorted(set(selection.kept))
        if not kept or not {*kept, *selection.findings} <= set(range(number)):
            raise AlgorithmError(f"{type(strategy).__name__} selected {kept} of {number} updates")
        weights = updates.examples
        examples, squares, left = [weights[position] for position in kept], np.zeros(len(kept)), model.schema.elements

        def moved(tensor: str, begin: int, count: int) -> Floats:
            nonlocal squares, left
            values = updates.read(kept, model.begins[tensor] + begin, count)
            change = checked(strategy.combine_of(tensor, values, examples), count, strategy)
            squares, left = squares + np.square(values - change).sum(axis=1), left - count
            if not left:  # the distances are complete
                remarks = strategy.review(np.sqrt(squares)).items()
                updates.findings = {kept[position]: finding for position, finding in remarks} | dict(selection.findings)
            return change + model.read(tensor, begin, count)

        return state.replace(model=Tensors(model.schema, moved, updates.block_elements), arrays={})


def checked(result: Any, count: int, strategy: object) -> Floats:
    """Return the result of a strategy; raise `AlgorithmError` unless it is an array of ``count`` float64 values."""
    if not isinstance(result, np.ndarray) or result.shape != (count,) or result.dtype != np.float64:
        seen = f"{result.dtype} of shape {result.shape}" if isinstance(result, np.ndarray) else type(result).__name__
        raise AlgorithmError(f"{type(strategy).__name__} returned {seen}, not {count} float64 values")
    return result


def as_algorithm(strategy: Algorithm | MeanStrategy | RobustStrategy) -> Algorithm:
    """Return the algorithm of whatever ``spec.strategy`` names."""
    if isinstance(strategy, MeanStrategy):
        return Averaging(strategy)
    return RobustAveraging(strategy) if isinstance(strategy, RobustStrategy) else strategy
