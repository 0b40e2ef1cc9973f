"""A value that reaches Python unseen is frozen in a recording. Comparisons with the trainer's own step find it."""

import pytest
import torch
from torch import nn
from torch.nn.functional import cross_entropy
from torch.utils.data import DataLoader, TensorDataset

from fedjob_client._vectorize.torch import sampling
from fedjob_client._vectorize.torch.comparison import ReplayComparison
from fedjob_client.errors import SettingsError
from tests.adapters.test_vectorized import assert_like_the_loop, bits
from tests.adapters.vectorized_zoo import ZOO, Dense, Host, with_loss, with_model

DIFFERS = r"^training\.vectorize: a recorded step differs from the trainer's own .*remove the setting$"


def unseen(value):
    return torch.tensor([value.detach()])[0]


class Penalised(Dense):
    def loss(self, outputs, targets):
        return cross_entropy(outputs, targets) * unseen(self.model[0].weight.norm())


class Measuring(Dense):
    def metrics(self, outputs, targets):
        return {"largest": unseen(outputs.max())}


class Tracking(nn.Linear):
    def __init__(self):
        super().__init__(7, 3)
        self.register_buffer("level", torch.zeros(()))

    def forward(self, x):
        self.level.lerp_(unseen(x.mean()), 0.1)
        return super().forward(x)


FROZEN = {
    "labels": with_loss(lambda outputs, targets: cross_entropy(outputs, torch.tensor(list(targets)))),
    "a small share of the loss": with_loss(
        lambda outputs, targets: cross_entropy(outputs, targets) * (1 + unseen(targets.sum()) / 5000)
    ),
    "a split": with_loss(lambda outputs, targets: outputs.tensor_split(targets[:1] + 1)[0].square().mean()),
    "a norm of the weights": Penalised,
    "a metric": Measuring,
    "a buffer": with_model(Tracking),
}


@pytest.mark.parametrize("value", FROZEN)
def test_a_frozen_value_is_refused_before_the_first_training(value):
    with pytest.raises(SettingsError, match=DIFFERS):
        Host(FROZEN[value]).group(3)


class OddClient(Dense):
    """Only the labels of client 12 give another factor."""

    def examples(self):
        x, y = super().examples()
        return x, torch.full_like(y, 2 if self.context.index == 12 else 1)

    def loss(self, outputs, targets):
        return cross_entropy(outputs, targets) * unseen(targets.max())


def test_a_difference_at_a_later_client_refuses_the_others_too(monkeypatch):
    monkeypatch.setattr(sampling, "SHARE", 0)
    host = Host(OddClient)
    group = host.group()
    lanes = [group.lane(host.trainer(index), host.config(index)) for index in (0, 5, 7)]
    for index in (12, 0):
        with pytest.raises(SettingsError, match=DIFFERS):
            group.lane(host.trainer(index), host.config(index))
    with pytest.raises(SettingsError, match=DIFFERS):
        group.train(lanes)


def test_a_difference_with_the_weights_of_a_later_round_is_refused(monkeypatch):
    class Switching(Dense):
        def loss(self, outputs, targets):
            return cross_entropy(outputs, targets) * (1 + unseen(self.model[2].bias.max() > 5))

    monkeypatch.setattr(sampling, "SHARE", 0)
    host = Host(Switching)
    assert_like_the_loop(host, [0, 5])
    host.params["2.bias"] += 10
    with pytest.raises(SettingsError, match=DIFFERS):
        host.group().lane(host.trainer(0), host.config(0).model_copy(update={"round": 2}))


def test_a_difference_late_in_a_training_is_refused():
    class Sorted(OddClient):
        def make_loader(self, split, batch_size, generator=None):
            labels = (torch.arange(2000) > 200).long()
            return list(DataLoader(TensorDataset(torch.ones(2000, 7), labels), batch_size))

    host = Host(Sorted, epochs=1)
    group = host.group()
    with pytest.raises(SettingsError, match=DIFFERS):
        group.lane(host.trainer(0), host.config(0))


@pytest.mark.parametrize("model", ["batch norm", "handwritten", "dicts", "lstm"])
def test_comparing_every_step_changes_no_bit(model, monkeypatch):
    monkeypatch.setattr(sampling, "FIRST_USES", 1000)
    compared = Host(ZOO[model], epochs=1).together([0, 5])
    monkeypatch.setattr(ReplayComparison, "check", lambda *_, **__: None)
    uncompared = Host(ZOO[model], epochs=1).together([0, 5])
    assert list(map(bits, compared.values())) == list(map(bits, uncompared.values()))


def test_weights_that_cannot_be_moved_are_no_cause_to_refuse():
    class Shares(Dense):
        def make_model(self):
            model = super().make_model()
            model[0].shares = nn.Parameter(torch.zeros(20))
            return model

        def loss(self, outputs, targets):
            return cross_entropy(outputs, targets) + nn.functional.binary_cross_entropy(
                self.model[0].shares, torch.zeros(20)
            )

    assert_like_the_loop(Host(Shares), [0])


def test_few_steps_of_known_clients_are_compared():
    choice = sampling.Sampling()
    taken = []
    for round_number in range(1, 41):
        for client in range(20):
            choice.begin_training(client, round_number, 3)
            taken += [(round_number, client) for _ in range(3) if choice.takes(b"program")]
    assert {client for round_number, client in taken if round_number == 1} == set(range(20))
    assert {round_number for round_number, _ in taken} == set(range(1, 41))
    assert len(taken) < 0.05 * 40 * 20 * 3
