"""Mixed precision, gradient accumulation and clipping in the default loop of `TorchTrainer`."""

import numpy as np
import pytest
import torch
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

from fedjob_client._instrumentation.watched_settings import WatchedConfig, unread_training
from fedjob_client.errors import NonFiniteError, SettingsError, TrainerError
from fedjob_client.torch import TorchTrainer, _stepper
from fedjob_client.trainer import TrainConfig
from fedjob_protocol._numerics.seeds import pass_seed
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
    for step in range(steps):
        if not left:
            seed = pass_seed(seed=0, number=step // (5 if batches == 1 else 3)) if steps % 5 else 5
            left = list(plain.make_loader("train", 5 * batches, torch.Generator().manual_seed(seed)))
        x, y = left.pop(0)
        optimizer.zero_grad()
        nn.functional.cross_entropy(plain.model(x), y).backward()
        optimizer.step()
    config = TrainConfig(round=1, local_steps=steps, batch_size=5, gradient_accumulation=batches, seed=5, correction={})
    update = kind(a_context()).train(params, config)
    for name, value in plain.model.state_dict().items():
        np.testing.assert_allclose(params[name] + update.delta[name], value, atol=1e-6)
    assert update.num_examples == 23
    assert update.step_sizes == pytest.approx(dict.fromkeys(params, 0.1 * steps))


ROWS = TensorDataset(X, Y, torch.arange(len(Y)))


def streamed(_trainer, size, _generator):
    for rows in torch.randperm(len(Y)).split(size):
        yield ROWS[rows]


def kept(trainer, size, generator):
    return vars(trainer).setdefault("loader", DataLoader(ROWS, size, shuffle=True, generator=generator))


LOADERS = {
    "given generator": lambda _, size, generator: DataLoader(ROWS, size, shuffle=True, generator=generator),
    "global generator": lambda _, size, __: DataLoader([*ROWS], size, shuffle=True),
    "fixed order": lambda _, size, __: DataLoader(ROWS, size),
    "kept": kept,
    "streamed": streamed,
}


@pytest.mark.parametrize("loader", LOADERS)
@pytest.mark.parametrize(("steps", "batches"), [(2, 1), (7, 1), (2, 2)])
def test_a_round_continues_the_pass_over_the_data(loader, steps, batches):
    seen = []

    class Noting(Net):
        def make_loader(self, split, batch_size, generator=None):
            return LOADERS[loader](self, batch_size, generator)

        def forward(self, batch):
            seen.extend(batch[2].tolist())
            return self.model(nn.functional.dropout(batch[0])), batch[1]

    trainer = Noting(a_context())
    for number in range(1, 6):
        config = TrainConfig(round=number, seed=number, local_steps=steps, batch_size=5, gradient_accumulation=batches)
        assert trainer.train(trainer.init(1), config).num_examples == 23
    assert sorted(seen[:23]) == sorted(seen[23:46]) == list(range(23))


def test_a_loop_that_writes_nothing_loses_its_stale_metrics():
    class UsedUp(Net):
        def fit(self, config):
            return 23, {"loss": 0.3}

    class Converged(Net):
        def loss(self, outputs, targets):
            return 0 * outputs.sum()

    used_up, converged = (kind(a_context()) for kind in (UsedUp, Converged))
    assert not used_up.train(used_up.init(1), TrainConfig(round=2)).metrics
    assert converged.train(converged.init(1), TrainConfig(round=2)).metrics["loss"] == 0


class Scheduled(Net):
    def __init__(self, context):
        super().__init__(context)
        self.optimizer = torch.optim.SGD(self.model.parameters(), 1.0)
        self.schedule = torch.optim.lr_scheduler.ExponentialLR(self.optimizer, 0.5)

    def fit(self, config):
        (rate,) = self.schedule.get_last_lr()
        for _ in range(2):
            nn.functional.cross_entropy(self.model(X), Y).backward()
            self.optimizer.step()
            self.schedule.step()
        return 23, {"rate": rate}


def test_a_kept_schedule_follows_the_round_of_the_job_or_is_refused():
    def rate(trainer, number):
        return trainer.train(params, TrainConfig(round=number)).metrics["rate"]

    sampled, late = Scheduled(a_context()), Scheduled(a_context())
    params = sampled.init(1)
    assert [rate(sampled, number) for number in (1, 2, 5)] == [1, 0.5**2, 0.5**8]
    with pytest.raises(TrainerError, match=r"first trains in round 4.*learningRateSchedule"):
        rate(late, 4)


def test_local_steps_end_without_examples():
    class Empty(Net):
        def make_loader(self, split, batch_size, generator=None):
            return []

    trainer = Empty(a_context())
    assert trainer.train(trainer.init(1), TrainConfig(round=1, local_steps=10**6)).num_examples == 0
