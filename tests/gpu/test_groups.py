"""Groups of regressions on the GPU give what the CPU's loop gives, with the same bits in every place."""

import pytest

from fedjob_client._vectorize.cuda import stacked_regressions
from fedjob_client.errors import DataError
from fedjob_protocol.config import Device
from tests.support.groups import assert_independent, assert_like_the_loop, dense_trainers, random_model, together

SIZES = (7, 2, 5)
SETTINGS = {"batch_size": 5, "epochs": 2, "proximal_mu": 0.1, "optimizer": {"parameters": {"momentum": 0.5}}}


@pytest.mark.slow_except("softmax")
@pytest.mark.parametrize("name", ["linear", "logistic", "softmax"])
def test_a_group_takes_one_launch_for_each_step(name, monkeypatch):
    trainers = dense_trainers(name, SIZES, device=Device.GPU, features=2)
    base = random_model(trainers[0])
    assert_like_the_loop(trainers, base, dense_trainers(name, SIZES, features=2), **SETTINGS)
    assert_independent(trainers, base, **SETTINGS | {"epochs": 1})
    blocks, kernel = [], stacked_regressions.group_kernel(name)

    class Counted:
        def __getitem__(self, sizes):
            blocks.append(sizes[0])
            return kernel[sizes]

    monkeypatch.setattr(stacked_regressions, "group_kernel", lambda _: Counted())
    together(trainers, base, [0, 2], **SETTINGS)
    assert blocks == [2, 2, 1, 1]


def test_values_beyond_float32_are_refused():
    trainers = dense_trainers("linear", SIZES, device=Device.GPU, features=2)
    trainers[1]._BuiltinTrainer__train.x[0, 0] = 1e300
    with pytest.raises(DataError, match="beyond float32"):
        together(trainers, random_model(trainers[0]), **SETTINGS)
