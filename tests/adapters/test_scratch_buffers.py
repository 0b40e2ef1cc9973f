"""A training may change a buffer that is not shared, unless the model depends on it."""

import pytest
import torch
from torch import nn

from fedjob_client.errors import TrainerError
from fedjob_client.torch import TorchTrainer
from fedjob_client.trainer import TrainConfig
from tests.support.hosted import a_host_config, alone, assert_same_on_hosts, initial_model
from tests.unit.client.builders import a_context


class Net(nn.Sequential):
    def __init__(self):
        super().__init__(nn.Linear(64, 8), nn.Dropout(0.2), nn.Linear(8, 10))


class NotingNet(Net):
    def __init__(self):
        super().__init__()
        self.register_buffer("steps", torch.tensor(0))
        self.register_buffer("workspace", torch.empty(10), persistent=False)
        for name in ("last", "average", "history"):
            self.register_buffer(name, torch.zeros(10), persistent=False)

    def forward(self, x):
        found = super().forward(x) * self.workspace.fill_(1)
        self.last = found.detach().mean(0)
        if self.training:
            self.steps += 1
            self.average.lerp_(self.last, 0.1)
            self.history[self.steps % 10] = self.last.max()
        return found


class Bare(TorchTrainer):
    def make_model(self):
        return Net()


class Noting(TorchTrainer):
    def make_model(self):
        return NotingNet()


class Partial(Noting):
    shared = "trainable"


class Reporting(Noting):
    def fit(self, config):
        count, metrics = super().fit(config)
        print(f"after {self.model.steps} steps: {self.model.average}")
        return count, {**metrics, "last": self.model.last.sum().item(), "history": self.model.history.sum()}


@pytest.mark.parametrize("trainer", [Noting, Partial, Reporting])
def test_notes_and_counters_change_no_bit_in_a_process_or_on_hosts(trainer, tmp_path):
    config, bare = a_host_config(trainer), a_host_config(Bare)
    assert alone(config, initial_model(config)) == alone(bare, initial_model(bare))
    assert_same_on_hosts(config, tmp_path)


def test_a_metric_of_a_counter_is_refused_until_the_model_keeps_it():
    class Counted(Noting):
        def metrics(self, outputs, targets):
            return {"steps": self.model.steps.float()}

    class Kept(Counted):
        also_shared = ("steps",)

    def train(kind):
        trainer = kind(a_context())
        return trainer.train(trainer.init(0), TrainConfig(round=1))

    with pytest.raises(TrainerError, match=r'also_shared = \["steps"\]'):
        train(Counted)
    assert train(Kept).delta["steps"] > 0


def test_a_buffer_without_initial_values_does_not_change_the_initial_model():
    found, expected = (kind(a_context()).init(99) for kind in (Noting, Bare))
    assert found["0.weight"].tobytes() == expected["0.weight"].tobytes()


def reading(use):
    return {"forward": lambda self, batch: (use(self.model, self.model(batch[0])), batch[1])}


def in_backward(net, found):
    if found.requires_grad:
        found.register_hook(lambda gradient: gradient / net.steps)
    return found


def after_training(change):
    def fit(self, config):
        answer = TorchTrainer.fit(self, config)
        change(self.model, config)
        return answer

    return {"fit": fit}


IN_EVALUATION = reading(lambda net, found: found if net.training else found - net.average)
READERS = {
    "factor": ("steps", reading(lambda net, found: found / net.steps)),
    "distant threshold": ("steps", reading(lambda net, found: -found if net.steps > 10**6 else found)),
    "numpy": ("average", reading(lambda net, found: found * float(net.average.data.numpy()[0]))),
    "evaluation": ("average", IN_EVALUATION),
    "evaluation of a part": ("average", IN_EVALUATION | {"shared": "trainable"}),
    "prediction": ("average", {"outputs": lambda self, x: self.model(x) - self.model.average}),
    "backward pass": ("steps", reading(in_backward)),
    "parameter": ("average", after_training(lambda net, _: net[2].bias.data.add_(net.average))),
    "new data": ("average", after_training(lambda net, _: setattr(net[2].bias, "data", net.average * 2))),
}


@pytest.mark.parametrize("name", READERS)
def test_a_changed_buffer_that_the_model_reads_is_an_error(name):
    buffer, methods = READERS[name]
    trainer = type("Mine", (Noting,), methods)(a_context(clients=20))
    with pytest.raises(TrainerError, match=f"changed {buffer}, which is neither shared nor local"):
        trainer.train(trainer.init(1), TrainConfig(round=1))


def test_a_buffer_that_only_a_later_round_reads_is_an_error_then():
    methods = after_training(lambda net, config: config.round > 1 and net[2].bias.data.add_(net.average))
    trainer = type("Mine", (Noting,), methods)(a_context(clients=20))
    params = trainer.init(1)
    trainer.train(params, TrainConfig(round=1))
    with pytest.raises(TrainerError, match="changed average"):
        trainer.train(params, TrainConfig(round=2))


def test_a_frozen_parameter_that_changes_is_an_error():
    def make_model(_self):
        net = Net()
        net[0].requires_grad_(False)
        return net

    methods = after_training(lambda net, _: net[0].bias.add_(1)) | {"make_model": make_model}
    trainer = type("Mine", (Partial,), methods)(a_context(clients=20))
    with pytest.raises(TrainerError, match=r"changed 0\.bias"):
        trainer.train(trainer.init(1), TrainConfig(round=1))
