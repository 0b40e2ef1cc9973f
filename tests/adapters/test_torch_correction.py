"""Scaffold and FedNova with `TorchTrainer`: the correction of gradients, and the size of steps."""

from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import numpy as np
import pytest
import torch
from torch import nn, optim
from torch.utils.data import DataLoader, TensorDataset

from fedjob_client._tasks.training import check_support
from fedjob_client._training.personal import Personal
from fedjob_client.errors import TrainerError
from fedjob_client.torch import TorchTrainer
from fedjob_client.trainer import TrainConfig
from fedjob_protocol.config import ModelConfig
from tests.support.plain_loops import CASES, EPOCHS, SIZES, assert_as_in_the_paper, rows_of
from tests.unit.client.builders import a_config, a_context


class Line(TorchTrainer):
    task = "regression"

    def make_model(self):
        net = nn.Linear(2, 1)
        nn.init.zeros_(net.weight)
        nn.init.zeros_(net.bias)
        return net

    def make_loader(self, split, batch_size, generator=None):
        return DataLoader(TensorDataset(*(torch.tensor(at).float() for at in rows_of(self.context.index))), batch_size)


@CASES
def test_rounds_equal_the_loop_of_the_paper(name, weighting, rounds, momentum):
    trainers = [Line(a_context(index=index)) for index in range(3)]
    assert_as_in_the_paper(trainers, lambda _, at: [np.arange(SIZES[at])] * EPOCHS, name, weighting, rounds, momentum)


def corrected(loop, exclude=()):
    """Train weights whose gradient is 1 with a correction of 2."""

    class Mine(TorchTrainer):
        def make_model(self):
            net = nn.ModuleDict({name: nn.Embedding(1, 1, sparse=name == "sparse") for name in ("a", "b", "sparse")})
            net["tied"] = net["a"]
            return net

        def fit(self, config):
            loop(self.model)
            return 1, {}

    inner = Mine(replace(a_context(), model=ModelConfig(name="own", exclude=exclude)))
    trainer = Personal(inner, exclude, seed=7, store={})
    params = trainer.init(1)
    return trainer.train(params, TrainConfig(round=1, correction=dict.fromkeys(params, np.full((1, 1), 2, "f4"))))


def backward(net, scale=lambda loss: loss):
    net.zero_grad()
    # Without the product, the sparse gradient has strides of 0, and PyTorch itself reads it as zero.
    loss = sum((1.0 * net[name](torch.tensor(0))).sum() for name in ("a", "b", "sparse"))
    scale(loss).backward()
    return loss


def scheduled(net, **options):
    groups = [{"params": [net.a.weight, net.sparse.weight]}, {"params": [net.b.weight], "lr": 0.03}]
    optimizer = optim.SGD(groups, 0.1, **options)
    schedule = optim.lr_scheduler.ExponentialLR(optimizer, 0.7)
    for _ in range(4):
        optimizer.step(lambda: backward(net, torch.neg if options.get("maximize") else torch.positive))
        schedule.step()


def cycled(net):
    for _ in range(2):
        optimizer = optim.SGD(net.parameters(), 0.1, momentum=0.9)
        schedule = optim.lr_scheduler.OneCycleLR(optimizer, 0.1, total_steps=8)
        for _ in range(8):
            backward(net)
            optimizer.step()
            schedule.step()


def scaled(net, *, fused):
    optimizer, scaler = optim.SGD(net.parameters(), 0.1, fused=fused), torch.amp.GradScaler("cpu")
    for factor in (1, torch.inf, 1):
        backward(net, lambda loss, factor=factor: scaler.scale(factor * loss))
        scaler.step(optimizer)
        scaler.update()


LOOPS = {
    "groups, schedule, closure": scheduled,
    "dampening": partial(scheduled, momentum=0.8, dampening=0.3),
    "Nesterov": partial(scheduled, momentum=0.8, nesterov=True),
    "maximize": partial(scheduled, maximize=True),
    "changing momentum, new optimizers": cycled,
    "skipped step": partial(scaled, fused=False),
    "skipped step, fused": partial(scaled, fused=True),
}


@pytest.mark.parametrize("name", LOOPS)
def test_the_update_is_the_corrected_gradient_times_the_step_size(name):
    update = corrected(LOOPS[name])
    moved = {key: -delta.item() / size for key, delta in update.delta.items() if (size := update.step_sizes[key])}
    assert moved == pytest.approx(dict.fromkeys(update.delta, 3), rel=1e-4)


def test_an_unused_weight_is_corrected_but_a_frozen_or_personal_one_is_not():
    def loop(net):
        net.a.requires_grad_(False)
        optim.SGD([net.a.weight, net.sparse.weight], 0.1).step()
        optim.Adam([net.b.weight]).step()

    update = corrected(loop, exclude=("b.*",))
    assert update.step_sizes == {"sparse.weight": 0.1}
    assert (update.delta["a.weight"].item(), update.delta["sparse.weight"].item()) == pytest.approx((0, -0.2), abs=1e-6)


def with_old_momentum(net):
    optimizer = optim.SGD(net.parameters(), 0.1, momentum=0.9)
    optimizer.state[net.a.weight]["momentum_buffer"] = torch.ones(1, 1)
    optimizer.step()


@pytest.mark.parametrize(
    ("loop", "message"),
    [
        (lambda net: optim.Adam(net.parameters()).step(), "Adam steps the model; use torch.optim.SGD"),
        (lambda net: net.a.weight.data.add_(1), "no optimizer stepped"),
        (with_old_momentum, r"optimizer\.state\.clear"),
    ],
)
def test_other_steps_are_refused(loop, message):
    with pytest.raises(TrainerError, match=message):
        corrected(loop)


@pytest.mark.parametrize("trainer", ["fedjob_client.flower:App", "fedjob_client.sklearn:SklearnTrainer"])
def test_adapters_without_the_hook_are_refused_at_the_start(trainer):
    with pytest.raises(TrainerError, match="hide theirs; use a built-in model or TorchTrainer"):
        check_support(SimpleNamespace(config=a_config(trainer=trainer, algorithm={"name": "FedNova"}), trainer=None))
