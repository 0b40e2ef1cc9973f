"""The module that the constructor saw is the one that trains, and each call starts from a defined state."""

from dataclasses import replace

import numpy as np
import pytest
import torch
from torch import nn

from fedjob_client._training.personal import Personal
from fedjob_client._training.training import trained
from fedjob_client.torch import TorchTrainer
from fedjob_client.trainer import TrainConfig, Update
from fedjob_protocol.config import ModelConfig
from tests.unit.client.builders import a_context

FIRST = TrainConfig(round=1)


class Plain(TorchTrainer):
    def make_model(self):
        return nn.Sequential(nn.Linear(2, 2), nn.Linear(2, 1))

    def backward(self):
        sum(item.sum() for item in self.model.parameters()).backward()

    def fit(self, config):
        self.backward()
        self.optimizer.step()
        return 1, {}


def constructed(change=lambda _: None, *, exclude=(), shared="all"):
    class Mine(Plain):
        def __init__(self, context):
            super().__init__(context)
            change(self)
            self.optimizer = torch.optim.SGD(self.model.parameters(), 0.5)

    Mine.shared = shared
    trainer = Mine(replace(a_context(), model=ModelConfig(name="own", exclude=exclude)))
    return Personal(trainer, exclude, seed=7, store={}) if exclude else trainer


def weights(net):
    return {name: value.numpy().copy() for name, value in net.state_dict().items()}


@pytest.mark.parametrize("shared", ["all", "trainable"])
@pytest.mark.parametrize("exclude", [(), ("1.bias",)])
def test_optimizer_hooks_and_frozen_layers_of_the_constructor_hold_in_every_call(shared, exclude):
    def change(self):
        self.model[0].requires_grad_(False)
        self.model[1].weight.register_hook(lambda gradient: 3 * gradient)

    trainer = constructed(change, exclude=exclude, shared=shared)
    params = trainer.init(99)
    assert ("0.weight" in params) == (shared == "all")
    for _ in range(2):  # the loop leaves its gradients behind
        delta = trainer.train(params, FIRST).delta
        assert delta["1.weight"] == pytest.approx(-1.5)
        assert not np.any(delta.get("0.weight", 0))


@pytest.mark.parametrize("shared", ["all", "trainable"])
@pytest.mark.parametrize(
    "change",
    [
        lambda self: self.model[1].bias.data.fill_(4),
        lambda self: self.model.load_state_dict({name: at.clone() for name, at in self.model.state_dict().items()}),
        lambda self: setattr(self, "model", nn.Sequential(self.model, nn.Linear(1, 3))),
    ],
    ids=["written", "equal weights loaded", "wrapped"],
)
def test_weights_of_the_constructor_are_the_initial_model_also_after_a_training(change, shared):
    trainer = constructed(change, shared=shared)
    expected = weights(trainer.model)
    trainer.train(expected, FIRST)
    np.testing.assert_equal(trainer.init(99), expected)


def test_personal_layers_start_from_the_weights_of_the_constructor():
    trainer = constructed(lambda self: self.model[1].bias.data.fill_(4), exclude=("1.*",))
    trainer.train(trainer.init(99), FIRST)
    assert trainer.model[1].bias.item() == 3.5


def test_untouched_weights_are_drawn_from_the_seed():
    trainer = constructed()
    torch.manual_seed(99)
    np.testing.assert_equal(weights(trainer.make_model()), trainer.init(99))


def test_an_optimizer_that_make_model_keeps_belongs_to_the_module():
    class Mine(Plain):
        def make_model(self):
            net = super().make_model()
            self.optimizer = torch.optim.SGD(net.parameters(), 0.5)
            return net

    trainer = Mine(a_context())
    assert trainer.train(trainer.init(99), FIRST).delta["0.bias"] == pytest.approx(-0.5)


def test_an_own_train_starts_without_gradients_and_in_the_mode_of_the_constructor():
    class Mine(Plain):
        def train(self, params, config):
            self.backward()
            metrics = {"training": self.model[0].training, "gradient": self.model[1].bias.grad.item()}
            self.model.eval()
            return Update(params=params, num_examples=1, metrics=metrics)

    trainer = Mine(a_context())
    assert [trained(trainer, {}, FIRST).metrics for _ in range(2)] == [{"training": True, "gradient": 1}] * 2
