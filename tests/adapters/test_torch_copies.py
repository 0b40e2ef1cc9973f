"""A `TorchTrainer` reads the downloaded model without a copy, and gives the bits that it gives with one."""

import tracemalloc

import numpy as np
import pytest
import torch

from fedjob_client._training.copies import lent
from fedjob_client.torch import TorchTrainer
from fedjob_client.trainer import ClientContext, TrainConfig
from fedjob_protocol._numerics.tensors import decode, encode
from fedjob_protocol.config import DataConfig, Device, ModelConfig

CONFIG = TrainConfig(round=1)


class Net(TorchTrainer):
    dtype = torch.float32

    def make_model(self):
        layers = torch.nn.Linear(300, 300), torch.nn.BatchNorm1d(300, momentum=None), torch.nn.Linear(300, 300)
        return torch.nn.Sequential(*layers).to(self.dtype)

    def make_loader(self, split, batch_size, generator=None):
        return [(torch.randn(8, 300), torch.arange(8))]


def made(kind=Net, **attributes):
    settings = {"model": ModelConfig(name="own"), "data": DataConfig(name="own"), "device": Device.CPU}
    return type("Own", (kind,), attributes)(ClientContext(index=0, name="a", group="a", seed=0, **settings))


def downloaded(trainer):
    """Return read-only arrays, whose values a module of 16 bits has to round."""
    return decode(encode({name: array * array.dtype.type(1.001) for name, array in trainer.init(1).items()}))[0]


@pytest.mark.parametrize("dtype", [torch.float32, torch.float64, torch.bfloat16])
def test_the_update_is_the_module_after_the_training_less_the_module_before(dtype):
    trainer = made(dtype=dtype)
    params, wide = downloaded(trainer), torch.float64 if dtype is torch.float64 else torch.float32
    trainer.load(params)
    before, body = (
        {name: value.to(wide, copy=True) for name, value in trainer.model.state_dict().items()},
        encode(params),
    )

    delta = trainer.train(lent(trainer, params, "train"), CONFIG).delta

    after = trainer.model.state_dict()
    np.testing.assert_equal(delta, {name: (after[name].to(wide) - before[name]).numpy() for name in before})
    assert delta["0.weight"].any()
    assert encode(params) == body


def test_numpy_allocates_only_the_update():
    trainer = made()
    params = downloaded(trainer)
    assert all(array is params[name] for name, array in lent(trainer, params, "train").items())
    trainer.train(params, CONFIG)
    tracemalloc.start()
    try:
        trainer.train(params, CONFIG)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak < 1.2 * len(encode(params))
    assert all(item.grad is None for item in trainer.model.parameters())


@pytest.mark.parametrize(
    ("own", "copied"), [("train", ["train"]), ("evaluate", ["evaluate"]), ("load", ["train", "evaluate"])]
)
def test_own_methods_get_arrays_that_they_may_change(own, copied):
    trainer = made(**{own: lambda *_: None})
    params = downloaded(trainer)
    assert [name for name in ("train", "evaluate") if lent(trainer, params, name)["0.bias"].flags.writeable] == copied


def test_a_module_that_trains_in_the_memory_of_its_arguments_still_has_an_update():
    class Sharing(Net):
        def load(self, params):
            super().load(params)
            self.model[0].weight.data = torch.from_numpy(params["0.weight"])

    plain, sharing = made(), made(Sharing)
    params = downloaded(plain)
    np.testing.assert_equal(*(each.train(lent(each, params, "train"), CONFIG).delta for each in (plain, sharing)))
