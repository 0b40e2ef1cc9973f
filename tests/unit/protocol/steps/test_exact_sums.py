"""Exact sums of whole tensors agree with the conversion of single numbers, which secure sums use."""

import numpy as np
import pytest

from fedjob_protocol._numerics.sums import LARGEST, from_fixed, to_fixed
from fedjob_protocol._numerics.tensors import TensorSchema
from fedjob_protocol._steps.exact_sums import ExactSums


def total_of(answers):
    sums = ExactSums(TensorSchema.of_arrays({"x": answers[0]}))
    for client, answer in enumerate(answers):
        sums.add(client, {"x": answer})
    return sums.totals()["x"]


def test_totals_have_the_bits_of_integer_sums():
    random = np.random.default_rng(0)
    ordinary = random.uniform(-1, 1, (3, 2000)) * 2.0 ** random.integers(-140, 112, 2000)
    halves = np.arange(-9, 9).reshape(3, 6) * 2.0**-129
    edges = [[0.0, -0.0, -5e-324], [LARGEST] * 3, [1e16, 1, -1e16], [2.0**53, 1, 0], [2.0**53, 1, 2.0**-128]]
    answers = np.hstack([ordinary, halves, np.transpose(edges)])
    expected = [from_fixed(sum(map(to_fixed, column))) for column in answers.T.tolist()]
    assert total_of(answers).tobytes() == np.array(expected).tobytes()


@pytest.mark.parametrize("value", [np.nan, np.inf, -2 * LARGEST])
def test_a_value_beyond_the_limit_is_refused(value):
    with pytest.raises(ValueError, match="cannot be added up"):
        total_of(np.array([[1.0, value]]))
