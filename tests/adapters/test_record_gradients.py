"""A private training without its noise and clipping takes the steps of autograd."""

import errno
import sys
from dataclasses import dataclass, replace

import numpy as np
import pytest
import torch
from PIL import Image
from torch import nn
from torch.nn import functional
from torch.nn.functional import cross_entropy
from torch.nn.utils.rnn import pad_sequence
from torch.utils.checkpoint import checkpoint
from torch.utils.data import DataLoader, default_collate

from fedjob_client import randomness
from fedjob_client._differential.denominators import Denominators
from fedjob_client._differential.errors import UnsupportedError
from fedjob_client._differential.mechanism import Mechanism, warn_of_clipping
from fedjob_client._differential.pytorch import Examples
from fedjob_client._differential.support import loop_for
from fedjob_client._training.training import evaluated
from fedjob_client.data.dataset import Dataset, Split
from fedjob_client.errors import GpuFailedError, GpuOutOfMemoryError
from fedjob_client.torch import TorchTrainer
from fedjob_client.trainer import EvalConfig, TrainConfig
from fedjob_protocol._privacy.settings import Differential
from fedjob_protocol.config import Device
from tests.adapters.zoo import ZOO, perceptron
from tests.unit.client.builders import a_context
from tests.unit.client.differential.jobs import private_config

RANDOM = torch.Generator().manual_seed(1)
X, WORDS = torch.randn(12, 8, generator=RANDOM), torch.randint(6, (12, 7), generator=RANDOM)
Y, WEIGHTS = torch.tensor([0, 0, 1, 0, 2, 0, 0, 1, 0, 0, 1, 0]), torch.tensor([2.0, 30.0, 7.0])
TAGS = torch.where(WORDS < 2, -100, WORDS % 3)
STEP = TrainConfig(round=1, batch_size=100, learning_rate=1)
SETTINGS = Differential(unit="Record", clip_norm=1, noise_multiplier=1, max_epsilon=1)
NO_NOISE = SETTINGS.model_copy(update={"clip_norm": 1e4, "noise_multiplier": 1e-9})


@pytest.fixture(autouse=True)
def _own_process_state(monkeypatch):
    monkeypatch.setattr(randomness, "_marked", set())


class Noiseless(Mechanism):
    def _noisy_mean(self, total):
        return total / self.examples


def trainer_of(make=perceptron, x=X, y=Y, collate=None, **methods):
    def make_loader(_self, _split, batch_size, generator=None):
        return DataLoader(list(zip(x, y, strict=True)), batch_size, collate_fn=collate)

    usual = {"make_model": lambda _: make(), "make_loader": make_loader, "metrics": lambda *_: {}}
    return type("Mine", (TorchTrainer,), usual | methods)(replace(a_context(), device=Device.CPU))


def loop_of(trainer):
    return loop_for(private_config(), trainer.context, trainer)


def method_of(trainer):
    return loop_of(trainer).keywords["method"]


def vector(update):
    return np.concatenate([array.ravel() for array in update.delta.values()])


def private_step(trainer, params):
    return vector(loop_of(trainer)(params, STEP, lambda count: Noiseless(NO_NOISE, count, STEP)))


def error_of(trainer, params=None):
    params = params or trainer.init(1)
    expected = vector(trainer.train(params, STEP))
    private_step(trainer, params)  # measures the denominators
    return np.linalg.norm(private_step(trainer, params) - expected) / np.linalg.norm(expected)


def with_loss(function, penalty=0.0, **options):
    def loss(self, outputs, targets):
        return function(outputs, targets, **options) + penalty * sum(p.abs().sum() for p in self.model.parameters())

    return {"loss": loss}


def tagger(**options):
    return nn.Sequential(nn.Embedding(6, 8, **options), nn.Linear(8, 3))


def by_token(outputs, targets, **options):
    return cross_entropy(outputs.flatten(0, 1), targets.flatten(), **options)


def by_mask(outputs, targets):
    return by_token(outputs, targets, reduction="sum") / (targets >= 0).sum()


def tied():
    net = nn.Sequential(nn.Embedding(6, 8), nn.Tanh(), nn.Linear(8, 6))
    net[2].weight = net[0].weight
    return net


def convolution(mode):
    return lambda: perceptron(
        nn.Unflatten(1, (1, 2, 4)), nn.Conv2d(1, 1, 3, padding=1, padding_mode=mode), nn.Flatten()
    )


def holding(_self):
    net = perceptron()
    net.held = list(net.parameters())
    return net


def padded(examples, length=None):
    x, y = zip(*examples, strict=True)
    x, y = pad_sequence(x, batch_first=True), pad_sequence(y, batch_first=True, padding_value=-100)
    more = (0, length - x.shape[1] if length else 0)
    return functional.pad(x, more), functional.pad(y, more, value=-100)


@dataclass(frozen=True)
class Visit:
    values: torch.Tensor


def letters(text):
    return torch.tensor([text.count(letter) / 5 for letter in "notea 12"])


def pixels(image):
    return torch.tensor(np.array(image)).flatten() / 255


def converting(convert):
    return lambda examples: default_collate([(convert(x), y) for x, y in examples])


def with_forward(function):
    return {"forward": lambda self, batch: (function(self.model, batch[0]), batch[1])}


def in_forward(**options):
    return {
        "forward": lambda self, batch: (cross_entropy(self.model(batch[0]), batch[1], **options), batch[1]),
        "loss": lambda _, loss, __: loss,
    }


TOKENS = {"make": tagger, "x": WORDS, "y": TAGS, **with_loss(by_token)}
RAGGED = TOKENS | {key: [row[: 3 + at % 4] for at, row in enumerate(TOKENS[key])] for key in "xy"}
HOT = functional.one_hot(Y).float()
VECTORIZED = {
    "plain": {},
    "arrays and numbers": {"x": X.numpy(), "y": Y.tolist()},
    "texts": {"x": [f"note {at}" * at for at in range(12)], "y": Y.numpy(), "collate": converting(letters)},
    "images": {"x": [Image.new("L", (4, 2), at) for at in range(12)], "collate": converting(pixels)},
    "records": {"x": [Visit(row) for row in X], "collate": converting(lambda visit: visit.values)},
    "compiled": {"make": lambda: torch.compile(perceptron(), backend="eager")},
    "class weights": with_loss(cross_entropy, weight=WEIGHTS),
    "a class of weight 0": with_loss(cross_entropy, weight=torch.tensor([1.0, 0.0, 3.0])),
    "class weights, smoothing, penalty": with_loss(nn.CrossEntropyLoss(WEIGHTS, label_smoothing=0.2), 0.02),
    "class weights in forward": in_forward(weight=WEIGHTS),
    "nll": with_loss(lambda out, y: nn.NLLLoss(WEIGHTS)(out.log_softmax(1), y)),
    "two means": with_loss(lambda out, y: cross_entropy(out, y, WEIGHTS) + cross_entropy(-out, y, ignore_index=0)),
    "soft labels": {"y": HOT, **with_loss(cross_entropy, weight=WEIGHTS)},
    "ignore_index": with_loss(cross_entropy, 0.02, ignore_index=1),
    "ignored tokens": TOKENS,
    "padded to a fixed length": RAGGED | {"collate": lambda examples: padded(examples, 20)},
    "pos_weight": {"y": HOT, **with_loss(nn.BCEWithLogitsLoss(pos_weight=WEIGHTS))},
    "huber": {"y": HOT, **with_loss(functional.huber_loss)},
    "sum": with_loss(cross_entropy, weight=WEIGHTS, reduction="sum"),
    "sum and penalty": with_loss(cross_entropy, 0.1, reduction="sum"),
    "sum in forward": in_forward(reduction="sum"),
    "weighted mean and sum": with_loss(lambda out, y: cross_entropy(out, y, WEIGHTS) + 0.003 * out.abs().sum()),
    "penalty": with_loss(cross_entropy, 0.05),
    "tied weights": TOKENS | {"make": tied},
    "a layer twice": {"make": lambda: perceptron(*[nn.Linear(8, 8)] * 2)},
    "weight outside its layer": with_forward(lambda net, x: net(x) + x @ net[2].weight.T),
    "weight without its layer": with_forward(lambda net, x: x @ net[2].weight.T),
    "padding_idx": TOKENS | {"make": lambda: tagger(padding_idx=3)},
    **{f"{mode} padding": {"make": convolution(mode)} for mode in ("zeros", "reflect", "replicate", "circular")},
    "in-place activation": {"make": lambda: perceptron(nn.ReLU(inplace=True))},
}
ONE_BY_ONE = {
    "branch": with_forward(lambda net, x: net(x if x.isfinite().all() else x.nan_to_num())),
    "checkpoint": with_forward(lambda net, x: checkpoint(net[1:], net[0](x), use_reentrant=True)),
    "small penalty on held parameters": {
        "make_model": holding,
        "loss": lambda self, out, y: cross_entropy(out, y) + 2e-5 * self.model.held[0].abs().sum(),
    },
    "sum over sequences of any length": RAGGED | {"collate": padded, **with_loss(by_token, reduction="sum")},
}
COUPLED = {
    "contrastive": with_loss(lambda out, _: cross_entropy(out @ out.T, torch.arange(len(out)))),
    "cox": with_loss(lambda out, y: ((out[:, 0].logcumsumexp(0) - out[:, 0]) * (y > 0)).mean()),
    "root of a mean": {"y": HOT, **with_loss(lambda out, y: functional.mse_loss(out, y).sqrt())},
    "dice": {"y": HOT, **with_loss(lambda out, y: -(out.sigmoid() * y).sum() / (out.sigmoid() + y).sum())},
    "weights from the batch": with_loss(lambda out, y: cross_entropy(out, y, 1 / (y.bincount(minlength=3) + 0.1))),
    "own weighted mean": with_loss(lambda out, y: cross_entropy(out, y, WEIGHTS, reduction="sum") / WEIGHTS[y].sum()),
    "own weight of the last class": {
        "make": lambda: nn.Linear(8, 10),
        "y": Y.tolist(),
        **with_loss(lambda out, y: cross_entropy(out, y, reduction="none") @ (y == 9).float().softmax(0)),
    },
    "own masked mean": TOKENS | with_loss(by_mask),
    "mean over sequences of any length": RAGGED | {"collate": padded},
    "mixup": with_forward(lambda net, x: net(x + x[torch.randperm(len(x))] if net.training else x)),
}
REFUSED_IN_ZOO = {
    **dict.fromkeys(["torchvision-frozen-resnet", "timm-efficientnet"], "BatchNorm"),
    **dict.fromkeys(["peft-lora-batchnorm", "cumulative-batchnorm"], "BatchNorm"),
    **dict.fromkeys(["weight-and-spectral-norm", "shared-counter"], "changes a buffer"),
    "complex": "complex",
}


@pytest.mark.parametrize("name", VECTORIZED | ONE_BY_ONE)
def test_a_step_is_that_of_autograd(name, monkeypatch):
    monkeypatch.setitem(sys.modules, "opacus", None)
    trainer = trainer_of(**(VECTORIZED | ONE_BY_ONE)[name])
    assert error_of(trainer) < 1e-5
    assert method_of(trainer).is_vectorized == (name in VECTORIZED)


@pytest.mark.parametrize("name", COUPLED)
def test_a_loss_that_couples_examples_is_refused_with_the_remedy(name):
    with pytest.raises(UnsupportedError, match=r"others in its batch.*a mean or a sum over the examples"):
        loop_of(trainer_of(**COUPLED[name]))


@pytest.mark.parametrize("name", [pytest.param(name, marks=[pytest.mark.slow] * ("-" in name)) for name in ZOO])
def test_an_architecture_takes_the_step_of_autograd_or_is_refused(name):
    kind = ZOO[name]
    x, y = map(torch.cat, zip(*kind.batches(0, "train"), strict=True))
    trainer = trainer_of(kind.net, x, y, shared=kind.shared, also_shared=kind.also_shared, **with_forward(kind.scores))
    if name in REFUSED_IN_ZOO:
        with pytest.raises(UnsupportedError, match=REFUSED_IN_ZOO[name]):
            loop_of(trainer)
        return
    params = trainer.init(1)
    for layer in trainer.model.modules():  # the client's checks still get modules with dropout
        vars(layer).update({key: 0.0 for key in ("p", "dropout") if isinstance(vars(layer).get(key), float)})
    assert error_of(trainer, params) < (2e-2 if name in {"autocast", "bfloat16"} else 1e-4)


@pytest.mark.parametrize(
    "change",
    [
        functional.dropout,
        nn.AlphaDropout(),
        nn.RReLU(),
        functional.gumbel_softmax,
        lambda x: x + torch.randn_like(x),
        lambda x: x * torch.randint(1, 9, (len(x), 1)),
    ],
)
def test_random_layers_are_accepted_and_ignore_the_public_seed(change):
    trainer = trainer_of(**with_forward(lambda net, x: net[1:](change(net[0](x)))))
    params = trainer.init(1)
    assert np.abs(private_step(trainer, params) - private_step(trainer, params)).max() > 1e-5


def test_weights_that_balance_the_classes_are_right_from_the_first_step(caplog):
    warn_of_clipping.cache_clear()
    trainer = trainer_of(**with_loss(cross_entropy, 0.02, weight=70 / Y.bincount()))
    params = trainer.init(1)
    assert private_step(trainer, params) == pytest.approx(vector(trainer.train(params, STEP)), abs=1e-6)
    assert "clipping can undo class weights; use at least 4 times" in caplog.text


@pytest.mark.parametrize("share", [1.0, 0.3])
def test_a_denominator_is_found_under_real_noise(share):
    weights, found = (np.arange(2000) < 2000 * share)[:, None].astype(float), Denominators([1.0])
    mechanism = Mechanism(SETTINGS, 2000, TrainConfig(round=1, batch_size=100, epochs=20))
    for mean in mechanism.gradients(lambda rows, limit: limit * found.encoded(weights[rows]).sum(axis=0)):
        found.add(mean, mechanism.variance(1 / 3))
    assert found.estimates() == pytest.approx([share], abs=0.04)


@pytest.mark.parametrize("name", ["two means", "sum and penalty", "class weights", "branch"])
def test_each_example_adds_its_own_clipped_part_whatever_the_others(name):
    x, y = X.clone(), Y.clone()
    x[0], x[1], y[2] = 1e15, torch.nan, 99
    trainer = trainer_of(x=x, y=y, **(VECTORIZED | ONE_BY_ONE)[name])
    examples = Examples(trainer, method_of(trainer), 12)
    parts = np.array([examples.clipped_sum(np.array([row]), 0.01) for row in range(12)])
    assert np.linalg.norm(parts, axis=1).max() == pytest.approx(0.01, rel=1e-12)
    assert not parts[2].any()
    assert examples.clipped_sum(np.arange(12), 0.01) == pytest.approx(parts.sum(axis=0), abs=1e-7)


@pytest.mark.parametrize("has_own_data", [False, True])
def test_the_checks_show_the_trainer_the_same_batches_whatever_the_rows(has_own_data):
    def batches_for(x, y):
        seen = []

        def forward(self, batch):
            seen.append([item.tolist() for item in batch])
            return self.model(batch[0]), batch[1]

        loader = {} if has_own_data else {"make_loader": TorchTrainer.make_loader}
        trainer, split = trainer_of(x=x, y=y, forward=forward, **loader), Split(x.numpy(), y.numpy())
        loop_of(type(trainer)(replace(trainer.context, dataset=Dataset.of(split, split, num_classes=3))))
        return seen

    assert batches_for(X, Y) == batches_for(X * torch.nan, Y * 0 + 99) != []


def test_a_trainer_that_needs_certain_values_makes_up_its_own_examples(caplog):
    coded = {"y": Y + 500, **with_loss(lambda out, y: cross_entropy(out, y - 500))}
    with pytest.raises(UnsupportedError, match="make_up_examples"):
        loop_of(trainer_of(**coded))
    assert "out of bounds" in caplog.text
    invented = [(torch.full((8,), at / 3), 500 + at) for at in range(3)]
    assert error_of(trainer_of(**coded, make_up_examples=lambda _: invented)) < 1e-5


def failing(error, calls):
    """Return a checked trainer in which some of the following passes fail. The first is of a made-up example."""
    trainer, count = trainer_of(), iter(range(1000))
    loop_of(trainer)

    def forward(batch):
        if next(count) in calls:
            raise error
        return TorchTrainer.forward(trainer, batch)

    trainer.forward = forward
    return trainer


def wrapped(cause):
    error = ValueError("the layer failed")
    error.__cause__ = cause
    return error


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (RuntimeError("CUDA error: an illegal memory access was encountered"), GpuFailedError),
        (RuntimeError("cuDNN error: CUDNN_STATUS_EXECUTION_FAILED"), GpuFailedError),
        (wrapped(RuntimeError("HIP error: unspecified launch failure")), GpuFailedError),
        (torch.OutOfMemoryError(), GpuOutOfMemoryError),
        (RuntimeError("DefaultCPUAllocator: can't allocate memory"), RuntimeError),
        (OSError(errno.EIO, "the disk"), OSError),
        (FileNotFoundError(errno.ENOENT, "the volume", "unmounted/scan.png"), OSError),
    ],
)
def test_a_single_error_of_the_machine_ends_the_training(error, expected):
    trainer = failing(error, [1])
    with pytest.raises(expected):
        private_step(trainer, trainer.init(1))


def test_an_unknown_error_in_every_pass_ends_the_training():
    trainer = failing(RuntimeError("the accelerator is gone"), range(1, 1000))
    with pytest.raises(RuntimeError, match="is gone"):
        private_step(trainer, trainer.init(1))


def test_a_machine_that_has_failed_already_spends_no_budget():
    trainer, charges = failing(RuntimeError("the accelerator is gone"), [0]), []
    with pytest.raises(RuntimeError, match="is gone"):
        loop_of(trainer)(trainer.init(1), STEP, charges.append)
    assert charges == []


@pytest.mark.parametrize("method", ["forward", "evaluate"])
def test_a_gpu_that_fails_in_an_evaluation_is_reported_as_such(method):
    def fail(*_):
        raise RuntimeError("CUDA error: unspecified launch failure")

    trainer = trainer_of(**{method: fail})
    with pytest.raises(GpuFailedError, match=r"^evaluating on the GPU: RuntimeError"):
        evaluated(trainer, trainer.init(1), EvalConfig(round=1))
