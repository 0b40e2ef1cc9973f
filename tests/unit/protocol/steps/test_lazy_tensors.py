"""Ranges that go on into the next tensors give what each tensor gives on its own."""

import numpy as np
import pytest

from fedjob_protocol._numerics.tensors import encode, read_header
from fedjob_protocol._steps.averaging import Averaging
from fedjob_protocol._steps.step import RoundStep
from fedjob_protocol.algorithms import UPDATE, AlgorithmError, State, Totals
from fedjob_protocol.algorithms._tensors import Tensors
from fedjob_protocol.strategies._fedavg import FedAvgM

ARRAYS = {
    "a": np.zeros(0, np.float32),
    "b": np.arange(6, dtype=np.float32).reshape(2, 3),
    "c": np.array(6, np.float32),
    "d.running_var": np.array([7, 8], np.float32),
    "e": np.array([9, 10], np.float32),
    "f": np.array([11, 12], np.float64),
    "g": np.zeros((0, 2), np.float32),
    "h": np.array([13], np.float32),
}


def next_model(means):
    state = State(model=Tensors.of(ARRAYS), statistics=frozenset({"d.running_var"}))
    step = RoundStep(Averaging(FedAvgM(server_learning_rate=2)), state, {})
    return step.finish(Totals({UPDATE: means}, {0: 1}, 1)).model


@pytest.mark.parametrize("block_elements", [1, 4, 100])
@pytest.mark.parametrize("apart", [None, (), ["c"]])
def test_the_blocks_of_all_tensors_are_the_data_of_their_file(block_elements, apart):
    source = Tensors.of(ARRAYS)
    tensors = Tensors(source.schema, source.read, block_elements, apart=apart)
    file = encode(ARRAYS)
    assert b"".join(block.tobytes() for block in tensors.all_blocks()) == file[read_header(file).data_begin :]


def test_a_range_ends_only_at_another_type_or_at_a_tensor_apart():
    source = Tensors.of(ARRAYS)
    calls = []

    def read(*arguments):
        calls.append(arguments)
        return source.read(*arguments)

    assert Tensors(source.schema, read, apart=["e"]).flat(1, 13).tolist() == list(range(1, 14))
    assert calls == [("b", 1, 8), ("e", 0, 2), ("f", 0, 2), ("h", 0, 1)]


def test_a_variance_among_other_tensors_takes_the_plain_mean_and_stays_positive():
    model = next_model({name: np.full(array.shape, -7.5) for name, array in ARRAYS.items()})
    assert np.concatenate(list(model.all_blocks())).tolist() == [-4, -3, *range(-15, -8), 0, 0.5, -6, -5, -2]


def test_an_overflow_names_its_own_tensor():
    means = {name: np.full(array.shape, 1e39 * (name == "c")) for name, array in ARRAYS.items()}
    with np.errstate(over="ignore"), pytest.raises(AlgorithmError, match="'c' is not finite in F32"):
        list(next_model(means).all_blocks())
