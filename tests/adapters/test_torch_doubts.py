"""Last batches of one row, the weight of an own evaluation, and the settings that a `TorchTrainer` ignores."""

from dataclasses import replace

import numpy as np
import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader, Subset

from fedjob_client._tasks.evaluations import held_out_examples
from fedjob_client._training.description import described
from fedjob_client._training.training import _watched_training, evaluated
from fedjob_client.errors import TrainerError
from fedjob_client.torch import TorchTrainer
from fedjob_client.trainer import EvalConfig, TrainConfig
from tests.unit.client.builders import a_classification, a_context


class Normalised(TorchTrainer):
    last = nn.BatchNorm1d

    def make_model(self):
        return nn.Sequential(nn.Unflatten(1, (1, 5)), nn.BatchNorm1d(1), nn.Flatten(), self.last(5), nn.Linear(5, 3))


class OwnLoop(Normalised):
    def fit(self, config):
        optimizer, rows = torch.optim.SGD(self.model.parameters(), 0.1), 0
        for x, y in self.make_loader("train", config.batch_size, torch.Generator().manual_seed(config.seed)):
            optimizer.zero_grad()
            self.loss(self.model(x), y).backward()
            optimizer.step()
            rows += len(y)
        return rows, {}


def trainer_of(base=Normalised, rows=9, **attributes):
    return type("Mine", (base,), attributes)(replace(a_context(), dataset=a_classification(examples=rows)))


def update_of(trainer, batch_size=4):
    return trainer.train(trainer.init(1), TrainConfig(round=1, batch_size=batch_size))


@pytest.mark.parametrize(("last", "rows"), [(nn.BatchNorm1d, 8), (nn.Identity, 9)])
def test_loop_and_loader_leave_out_a_last_row_only_if_batchnorm_refuses_it(last, rows):
    ours, own = update_of(trainer_of(last=last)), update_of(trainer_of(OwnLoop, last=last))
    np.testing.assert_equal(ours.delta, own.delta)
    assert (ours.num_examples, own.num_examples) == (9, rows)


def test_a_client_with_one_row_has_no_weight_and_batches_of_one_are_refused():
    assert update_of(trainer_of(rows=1)).num_examples == 0
    with pytest.raises(TrainerError, match=r"raise spec\.training\.batchSize"):
        update_of(trainer_of(), batch_size=1)


@pytest.mark.parametrize(("split", "stated", "weight"), [("test", None, 7), ("test", 3, 3), ("train", None, None)])
def test_an_own_evaluation_has_the_weight_of_its_test_loader(split, stated, weight):
    trainer = trainer_of(
        make_loader=lambda *_: DataLoader(Subset(range(20), range(7)), 2),
        evaluate=lambda self, *_: {"batches": len(self.make_loader(split, 2))},
        num_test_examples=stated,
    )
    assert evaluated(trainer, {}, EvalConfig(round=1))[0] == {"batches": 4}
    assert held_out_examples(trainer) == weight


@pytest.mark.parametrize(
    ("options", "unread"),
    [
        ({}, []),
        ({"base": OwnLoop}, ["epochs", "learning_rate", "optimizer"]),
        ({"adds_proximal_term": True}, ["proximal_mu"]),
        ({"make_optimizer": lambda _, weights, config: torch.optim.SGD(weights, config.learning_rate)}, ["optimizer"]),
    ],
)
def test_ignored_settings_are_found(options, unread):
    trainer = trainer_of(**options)
    config = TrainConfig(round=1, epochs=2, batch_size=3, learning_rate=0.01, optimizer={"name": "Adam"}, proximal_mu=1)
    assert _watched_training(trainer, trainer.init(1), config, (), set())[1] == unread


def test_only_parameters_without_a_gradient_may_be_variances():
    trainer = trainer_of()
    trainer.model[3].weight.requires_grad_(False)
    assert described(trainer, trainer.init(1)).possible_variances == ("3.weight",)
