"""Mixed precision, gradient accumulation and clipping in the default loop of `TorchTrainer`."""

import numpy as np
import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

from fedjob_client._instrumentation.watched_settings import WatchedConfig, unread_training
from fedjob_client.errors import NonFiniteError, SettingsError
from fedjob_client.torch import TorchTrainer, _stepper
from fedjob_client.trainer import TrainConfig
from tests.unit.client.builders import a_context

RANDOM = torch.Generator().manual_seed(3)
X, Y = torch.randn(23, 5, generator=RANDOM), torch.randint(3, (23,), generator=RANDOM)


class Net(TorchTrainer):
    def make_model(self):
        return nn.Sequential(nn.Linear(5, 8), nn.Tanh(), nn.Linear(8, 3))

    def make_loader(self, split, batch_size, generator=None):
        return DataLoader(TensorDataset(X, Y), batch_size)


def trained(kind=Net, **settings):
    trainer = kind(a_context())
    return trainer.train(trainer.init(1), TrainConfig(round=1, epochs=2, **settings))


def flat(update):
    return np.concatenate([array.ravel() for array in update.delta.values()])


@pytest.mark.parametrize(
    "settings", [{}, {"proximal_mu": 0.5}, {"optimizer": {"name": "Adam"}}, {"correction": {}}, {"max_grad_norm": 0.1}]
)
@pytest.mark.parametrize(("size", "batches"), [(3, 3), (4, 2), (5, 100)])
def test_accumulated_batches_step_like_one_large_batch(size, batches, settings):
    whole = trained(batch_size=size * batches, **settings)
    parts = trained(batch_size=size, gradient_accumulation=batches, **settings)
    np.testing.assert_allclose(flat(parts), flat(whole), atol=1e-5)
    assert (parts.num_examples, parts.step_sizes) == (23, whole.step_sizes)
    assert parts.metrics == pytest.approx(whole.metrics, abs=1e-5)


@pytest.mark.parametrize(("precision", "dtype"), [("BFloat16", torch.bfloat16), ("Float16", torch.float16)])
def test_mixed_precision_equals_the_loop_of_pytorch_s_recipe(precision, dtype):
    trainer = Net(a_context())
    params = trainer.init(1)
    trainer.load(params)
    optimizer = torch.optim.SGD(trainer.model.parameters(), 0.1)
    scaler = torch.amp.GradScaler("cpu", init_scale=1024, enabled=dtype is torch.float16)
    for x, y in 2 * list(trainer.make_loader("train", 4)):
        optimizer.zero_grad()
        with torch.autocast("cpu", dtype):
            loss = nn.functional.cross_entropy(trainer.model(x), y)
        scaler.scale(loss).backward()
        scaler.step(optimizer)
        scaler.update()
    update = trained(batch_size=4, mixed_precision=precision)
    for name, value in trainer.model.state_dict().items():
        np.testing.assert_array_equal(update.delta[name], value.numpy() - params[name])
    assert not np.array_equal(flat(update), flat(trained(batch_size=4)))


def test_the_scaled_loss_leaves_the_proximal_term_as_it_is():
    settings = {"batch_size": 4, "gradient_accumulation": 2, "proximal_mu": 3}
    np.testing.assert_allclose(
        flat(trained(mixed_precision="Float16", **settings)), flat(trained(**settings)), atol=2e-4
    )


@pytest.mark.parametrize("mu", [0, 2])
@pytest.mark.parametrize("precision", [None, "Float16"])
def test_clipping_equals_pytorch_s_on_the_unscaled_gradient_without_the_proximal_term(precision, mu):
    trainer = Net(a_context())
    params = trainer.init(1)
    trainer.load(params)
    optimizer = torch.optim.SGD(trainer.model.parameters(), 0.1)
    scaler = torch.amp.GradScaler("cpu", init_scale=1024, enabled=bool(precision))
    norms = []
    for x, y in 2 * list(trainer.make_loader("train", 4)):
        optimizer.zero_grad()
        with torch.autocast("cpu", torch.float16, enabled=bool(precision)):
            loss = nn.functional.cross_entropy(trainer.model(x), y)
        scaler.scale(loss).backward()
        scaler.unscale_(optimizer)
        norms.append(nn.utils.clip_grad_norm_(trainer.model.parameters(), 0.8))
        for name, value in trainer.model.named_parameters():
            value.grad.add_(value.detach() - torch.from_numpy(params[name]), alpha=mu)
        scaler.step(optimizer)
        scaler.update()
    assert min(norms) < 0.8 < max(norms)
    update = trained(batch_size=4, mixed_precision=precision, max_grad_norm=0.8, proximal_mu=mu)
    for name, value in trainer.model.state_dict().items():
        np.testing.assert_array_equal(update.delta[name], value.numpy() - params[name])


class Sparse(Net):
    def make_model(self):
        return nn.Sequential(nn.Embedding(3, 4, sparse=True), nn.Linear(4, 3))

    def forward(self, batch):
        return self.model(batch[1]), batch[1]


class OnlyTheHead(Net):
    def make_optimizer(self, parameters, config):
        return super().make_optimizer(self.model[2].parameters(), config)


@pytest.mark.parametrize("kind", [Net, Sparse, OnlyTheHead])
def test_a_clipped_step_has_the_length_of_the_limit(kind):
    update = trained(kind, local_steps=1, learning_rate=1, max_grad_norm=0.01)
    assert np.linalg.norm(flat(update)) == pytest.approx(0.01, rel=1e-3)


class OwnLoop(Net):
    def fit(self, config):
        return 1, {}


@pytest.mark.parametrize(("kind", "unread"), [(Net, []), (OwnLoop, ["max_grad_norm"])])
def test_a_loop_that_does_not_clip_is_noticed(kind, unread):
    trainer = kind(a_context())
    config = TrainConfig(round=1, max_grad_norm=1)
    reads = set()
    trainer.train(trainer.init(1), WatchedConfig.of(config, reads))
    assert unread_training(config, reads) == unread


class Steep(Net):
    """Its gradients overflow at the first scale. It changes its batch, and has statistics."""

    def make_model(self):
        return nn.Sequential(nn.BatchNorm1d(5), super().make_model())

    def forward(self, batch):
        return self.model(batch[0].add_(1)), batch[1]

    def loss(self, outputs, targets):
        return 4096 * super().loss(outputs, targets)


@pytest.mark.parametrize(
    "settings",
    [{}, {"local_steps": 1}, {"gradient_accumulation": 2}, {"gradient_accumulation": 9}, {"correction": {}}],
    ids=str,
)
def test_float16_repeats_a_step_as_if_it_had_begun_with_a_lower_scale(settings, monkeypatch):
    settings = {"batch_size": 8, "learning_rate": 2e-5, "mixed_precision": "Float16"} | settings
    repeated = trained(Steep, **settings)
    monkeypatch.setattr(_stepper, "FIRST_SCALE", 1.0)
    expected = trained(Steep, **settings)
    np.testing.assert_array_equal(flat(repeated), flat(expected))
    assert (repeated.metrics, repeated.step_sizes) == (expected.metrics, expected.step_sizes)
    assert repeated.num_examples == 23


def test_float16_refuses_a_step_that_overflows_at_every_scale():
    class Huge(Net):
        def forward(self, batch):
            return self.model(batch[0] * 1e6), batch[1]

    with pytest.raises(NonFiniteError, match=r"not finite at any scale.*use BFloat16"):
        trained(Huge, mixed_precision="Float16")


def test_float16_refuses_parameters_that_it_cannot_scale():
    class Half(Net):
        def make_model(self):
            return super().make_model().half()

    with pytest.raises(SettingsError, match="keep them in float32"):
        trained(Half, mixed_precision="Float16")


def test_an_own_loop_that_ignores_the_settings_is_noticed():
    class Own(Net):
        def fit(self, config):
            return 1, {}

    config = TrainConfig(round=1, mixed_precision="BFloat16", gradient_accumulation=2)
    for kind, expected in ((Net, []), (Own, ["mixed_precision", "gradient_accumulation"])):
        trainer, reads = kind(a_context()), set()
        trainer.train(trainer.init(1), WatchedConfig.of(config, reads))
        assert unread_training(config, reads) == expected


class Shuffled(Net):
    def make_loader(self, split, batch_size, generator=None):
        return DataLoader(TensorDataset(X, Y), batch_size, shuffle=True, generator=generator)


class Listed(Net):
    def make_loader(self, split, batch_size, generator=None):
        return list(super().make_loader(split, batch_size, generator))


@pytest.mark.parametrize("kind", [Shuffled, Listed])
@pytest.mark.parametrize(("steps", "batches"), [(1, 1), (5, 1), (12, 1), (1, 2), (7, 2)])
def test_local_steps_are_those_of_a_plain_loop_and_keep_the_weight(kind, steps, batches):
    plain = kind(a_context())
    plain.load(params := plain.init(1))
    optimizer, left = torch.optim.SGD(plain.model.parameters(), 0.1), []
    loader = plain.make_loader("train", 5 * batches, torch.Generator().manual_seed(5))
    for _ in range(steps):
        x, y = (left := left or list(loader)).pop(0)
        optimizer.zero_grad()
        nn.functional.cross_entropy(plain.model(x), y).backward()
        optimizer.step()
    config = TrainConfig(round=1, local_steps=steps, batch_size=5, gradient_accumulation=batches, seed=5, correction={})
    update = kind(a_context()).train(params, config)
    for name, value in plain.model.state_dict().items():
        np.testing.assert_allclose(params[name] + update.delta[name], value, atol=1e-6)
    assert update.num_examples == 23
    assert update.step_sizes == pytest.approx(dict.fromkeys(params, 0.1 * steps))


def test_local_steps_end_without_examples():
    class Empty(Net):
        def make_loader(self, split, batch_size, generator=None):
            return []

    trainer = Empty(a_context())
    assert trainer.train(trainer.init(1), TrainConfig(round=1, local_steps=10**6)).num_examples == 0
