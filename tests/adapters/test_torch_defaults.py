"""The default count is compared with the loader, and the defaults for classes with the shapes."""

import numpy as np
import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader, default_collate

from fedjob_client.errors import TrainerError
from fedjob_client.torch import TorchTrainer
from fedjob_client.trainer import EvalConfig, TrainConfig
from tests.unit.client.builders import a_context

ROWS = [(torch.ones(6), torch.tensor(1))] * 9
BATCH = 4


def trainer_with(make_batches, **members):
    class Loading(TorchTrainer):
        def make_model(self):
            return nn.Linear(1, 2)

        def make_loader(self, split, batch_size, generator=None):
            return make_batches()

        def forward(self, batch):
            return self.model(torch.ones(2, 1)), torch.tensor([0, 1])

    return type("Own", (Loading,), members)(a_context())


def collated(change):
    return lambda: DataLoader(ROWS, BATCH, collate_fn=lambda rows: change(*default_collate(rows)))


def in_training(trainer):
    return trainer.train(trainer.init(1), TrainConfig(round=1, epochs=2, batch_size=BATCH)).num_examples


def in_evaluation(trainer):
    trainer.evaluate(trainer.init(1), EvalConfig(round=1, batch_size=BATCH))
    return trainer.num_test_examples


COUNTED = {
    "names first": (collated(lambda x, y: {"file": ["ward/7.png"] * len(y), "x": x, "y": y}), 9),
    "single values first": (collated(lambda x, y: ("train", 3, torch.tensor(0.5), x, y)), 9),
    "only texts": (collated(lambda _, y: {"text": ["a letter"] * len(y)}), 9),
    "a table for all": (collated(lambda x, y: (x, torch.eye(7), y)), 9),
    "dropped examples": (collated(lambda x, y: (x[:3], y[:3])), 7),
    "three crops of each": (collated(lambda _, y: [torch.ones(3 * len(y), 1, 5, 5)] * 2), 27),
    "without the last": (lambda: DataLoader(ROWS, BATCH, drop_last=True), 8),
    "sampled": (lambda: DataLoader(ROWS, BATCH, sampler=[0, 0, 1, 5, 7]), 5),
    "a list with its own size": (lambda: list(DataLoader(ROWS, 7)), 9),
}
MISCOUNTED = {
    "time first": collated(lambda x, y: (x.T, y)),
    "time first, a label for each step": collated(lambda x, _: (x.T, x.T)),
    "time first, in a list": lambda: list(collated(lambda x, y: (x.T, y))()),
    "a tensor for each example": collated(lambda x, _: (list(x), list(x))),
    "not collated": lambda: DataLoader(ROWS, BATCH, collate_fn=list),
    "joined tokens": collated(lambda x, y: (x.flatten(), y)),
    "a table for all first": collated(lambda x, y: (torch.eye(7), x, y)),
    "only numbers": collated(lambda _, y: y.tolist()),
}


@pytest.mark.parametrize("weight", [in_training, in_evaluation])
@pytest.mark.parametrize("layout", COUNTED)
def test_the_weight_is_the_number_of_examples(layout, weight):
    make_batches, expected = COUNTED[layout]
    assert weight(trainer_with(make_batches)) == expected


@pytest.mark.parametrize("weight", [in_training, in_evaluation])
@pytest.mark.parametrize("layout", MISCOUNTED)
def test_a_count_that_the_loader_contradicts_has_to_be_declared(layout, weight):
    with pytest.raises(TrainerError, match=r"write the method count\(self, batch\)"):
        weight(trainer_with(MISCOUNTED[layout]))
    assert weight(trainer_with(MISCOUNTED[layout], count=lambda *_: 5)) == 15


class Plain(TorchTrainer):
    def make_model(self):
        return nn.PReLU(init=1.0)


class OwnLoss(Plain):
    def loss(self, outputs, targets):
        return outputs.sum()


@pytest.mark.parametrize(
    ("kind", "shape", "axis", "target_shape"),
    [
        (Plain, (8,), 1, (8,)),
        (OwnLoss, (8,), 1, (8, 1)),
        (Plain, (2, 4, 5), 1, (2, 4, 5)),
        (OwnLoss, (2, 4, 5), 1, (2, 1, 4, 5)),
        (OwnLoss, (2, 4), 2, (2, 4)),
        (Plain, (4, 3), 1, (4, 3)),
        (OwnLoss, (4, 3), 2, (4, 3)),
    ],
)
def test_the_accuracy_finds_the_axis_of_the_classes(kind, shape, axis, target_shape):
    labels = torch.randint(3, shape, generator=torch.Generator().manual_seed(2))
    outputs = nn.functional.one_hot(labels, 3).float().movedim(-1, axis)
    labels.view(-1)[::4] += 1
    assert kind(a_context()).metrics(outputs, (labels % 3).reshape(target_shape)) == {"accuracy": 0.75}


def test_padding_does_not_lower_the_accuracy():
    assert Plain(a_context()).metrics(torch.eye(4), torch.tensor([0, 0, -100, -100])) == {"accuracy": 0.5}


@pytest.mark.parametrize(
    ("outputs", "targets"),
    [((5, 1), (5,)), ((5,), (5,)), ((5, 1), (5, 1)), ((1,), (1,)), ((5, 5), (5, 5)), ((2, 1, 4, 4), (2, 4, 4))],
)
def test_there_is_no_accuracy_without_an_axis_of_classes(outputs, targets):
    assert OwnLoss(a_context()).metrics(torch.ones(outputs), torch.zeros(targets, dtype=torch.int64)) == {}


@pytest.mark.parametrize("shape", [(5,), (5, 1), (5, 1, 3, 3)])
def test_one_logit_has_neither_a_default_loss_nor_default_probabilities(shape):
    with pytest.raises(TrainerError, match="write the method loss"):
        Plain(a_context()).loss(torch.ones(shape), torch.ones(shape))
    trainer = OwnLoss(a_context())
    with pytest.raises(TrainerError, match="write the method outputs"):
        trainer.predict(trainer.init(1), np.ones(shape, np.float32))


def test_the_probabilities_of_pixels_are_over_the_classes_of_the_default_loss():
    trainer = Plain(a_context())
    np.testing.assert_allclose(trainer.predict(trainer.init(1), np.ones((1, 2, 5, 5), np.float32)), 0.5)


def test_private_names_of_a_subclass_leave_the_training_as_it_is():
    names = ["_select_device", "_tensors", "_initial", "_buffers", "_group", "_slot", "_reset_module", "_epoch_size"]
    trainer = trainer_with(lambda: DataLoader(ROWS, BATCH), **dict.fromkeys(names, "the user's"))
    assert in_training(trainer) == in_evaluation(trainer) == 9
    assert {getattr(trainer, name) for name in names} == {"the user's"}
