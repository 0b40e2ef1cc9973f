"""The algorithms behind all strategies: clients train and send their update, and a strategy combines the updates.

The engine runs only algorithms, so `as_algorithm` wraps a strategy such as FedAvg or Krum in one of these two. Their
`update` computes nothing yet. It returns `Tensors`, which call the strategy for one block of elements when the
aggregator writes that block of the checkpoint. So the next model is never in memory as a whole.

A strategy's *arrays* are what it keeps from round to round, such as momentum. Each is *flat*: one vector with as many
elements as all tensors of the model together.
"""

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
        strategy = self.strategy
        model = Tensors.of(state.model)
        means = Tensors.of(totals[UPDATE])
        previous_arrays = Tensors.of(state.arrays)
        factor = float(strategy.round_factor(state.round))

        # Each array of the strategy is one flat tensor, in float64 if any of the model's tensors is.
        has_float64 = any(spec.dtype is DType.F64 for spec in model.schema.tensors)
        dtype = DType.F64 if has_float64 else DType.F32
        specs = [TensorSpec(name=name, dtype=dtype, shape=(model.schema.elements,)) for name in strategy.initial_state]
        if specs and previous_arrays and previous_arrays.schema != TensorSchema.of(specs):
            raise AlgorithmError("the last round was committed with a state that does not match the current strategy")

        def advance(name: str, begin: int, mean: Floats) -> Floats:
            """Return a block of one of the strategy's arrays after this round, given that block of the mean update."""
            if previous_arrays:
                previous = previous_arrays.read(name, begin, mean.size)
            else:
                previous = np.full(mean.size, strategy.initial_state[name])
            return checked(strategy.advance(name, previous.astype(np.float64), mean), mean.size, strategy)

        def read_next_array(name: str, begin: int, count: int) -> Floats:
            return advance(name, begin, means.flat(begin, count))

        def read_next_model(tensor: str, begin: int, count: int) -> Floats:
            mean = np.asarray(means.read(tensor, begin, count), dtype=np.float64)
            # Statistics, such as BatchNorm's, take the plain mean: momentum could carry a variance below zero.
            if tensor in state.statistics:
                return mean + model.read(tensor, begin, count)
            flat_begin = model.begins[tensor] + begin
            next_arrays = {}
            for spec in specs:
                as_stored = narrowed(spec, advance(spec.name, flat_begin, mean))  # rounded to its type in the file
                next_arrays[spec.name] = as_stored.astype(np.float64)
            change = checked(strategy.change_of(tensor, mean, MappingProxyType(next_arrays)), count, strategy)
            if factor != 1.0:
                change = factor * change
            return change + model.read(tensor, begin, count)

        arrays = Tensors(TensorSchema.of(specs), read_next_array)
        needs_names = type(strategy).change_of is not MeanStrategy.change_of
        next_model = Tensors(model.schema, read_next_model, apart=None if needs_names else state.statistics)
        return state.replace(model=next_model, arrays=arrays)


class KeptUpdates(Updates, Protocol):
    """All single updates of a round, which the aggregator keeps on disk. Elements are counted over all tensors."""

    findings: dict[int, Finding]
    """The strategy's remarks on single updates, by their position among all updates, for the record of the round."""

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
        return {UPDATE: Each(shape=None, about="an update of the model")}  # no shape: the tensors of the model

    @override
    def update(self, state: State, totals: Totals) -> State:
        updates: KeptUpdates = totals[UPDATE]
        strategy = self.strategy
        model = Tensors.of(state.model)
        num_updates = len(updates.clients)
        if num_updates < strategy.least_updates:
            raise AlgorithmError(
                f"{num_updates} clients have examples, but the strategy needs {strategy.least_updates}"
            )

        selection = strategy.select(updates)
        kept = sorted(set(selection.kept))
        named_positions = {*kept, *selection.findings}
        if not kept or not named_positions <= set(range(num_updates)):
            raise AlgorithmError(f"{type(strategy).__name__} selected {kept} of {num_updates} updates")
        weights = updates.examples
        kept_weights = [weights[position] for position in kept]

        # The distance of each kept update from the combined one is summed while the model is read.
        squared_distances = np.zeros(len(kept))
        elements_left = model.schema.elements

        def read_next_model(tensor: str, begin: int, count: int) -> Floats:
            nonlocal squared_distances, elements_left
            values = updates.read(kept, model.begins[tensor] + begin, count)  # (kept updates, count)
            change = checked(strategy.combine_of(tensor, values, kept_weights), count, strategy)
            squared_distances = squared_distances + np.square(values - change).sum(axis=1)
            elements_left -= count
            if elements_left == 0:  # this was the last block, so the distances are complete
                remarks = strategy.review(np.sqrt(squared_distances))  # by position among the kept updates
                findings = {kept[position]: finding for position, finding in remarks.items()}
                updates.findings = findings | dict(selection.findings)
            return change + model.read(tensor, begin, count)

        needs_names = type(strategy).combine_of is not RobustStrategy.combine_of
        next_model = Tensors(model.schema, read_next_model, updates.block_elements, apart=None if needs_names else ())
        return state.replace(model=next_model, arrays={})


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
    if isinstance(strategy, RobustStrategy):
        return RobustAveraging(strategy)
    return strategy
