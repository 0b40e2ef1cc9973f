"""What differs between clients reaches each one's training, and what a replay would get wrong is refused."""

import itertools
import os
import random
import time
from functools import cached_property, lru_cache

import numpy as np
import pytest
import torch
from torch import nn
from torch.nn.functional import cross_entropy
from torch.utils.data import DataLoader, TensorDataset

from fedjob_client.errors import Cancelled, SettingsError, TrainerError
from tests.adapters.test_vectorized import assert_like_the_loop, bits
from tests.adapters.vectorized_zoo import WORDS, ZOO, Dense, Host, Words, around, with_loss, with_model

FACTORS = {"now": 1.0}


class Holder:
    factor = 1.0

    def scaled(self, loss):
        return loss * self.factor


def factor_of_the_process():
    return FACTORS["now"]


def differing(note, loss):
    """Return a trainer that notes a factor for its client in ``make_loader``, and uses it in its loss."""

    class Differing(Dense):
        def make_loader(self, split, batch_size, generator=None):
            note(self, 1 + self.context.index / 2)
            return super().make_loader(split, batch_size, generator)

        def loss(self, outputs, targets):
            return loss(self, cross_entropy(outputs, targets))

    return Differing


def keep(make=float):
    return lambda self, factor: setattr(self, "kept", make(factor))


def holding(factor):
    holder = Holder()
    holder.factor = factor
    return holder


def unchanged(_, loss):
    return loss


class PerExample(Dense):
    def __init__(self, context):
        super().__init__(context)
        self.rows = TensorDataset(*self.examples())

    def make_loader(self, split, batch_size, generator=None):
        return DataLoader(self.rows, batch_size)

    def loss(self, outputs, targets):
        return cross_entropy(outputs, targets) * 9 / self.num_examples


TABLE = torch.arange(1.0, 9.0)
DIFFERENCES = {
    "index": differing(keep(), lambda self, loss: loss * (1 + self.context.index)),
    "examples": PerExample,
    "number": differing(keep(), lambda self, loss: loss * self.kept),
    "condition": differing(keep(), lambda self, loss: loss if self.kept > 1 else 2 * loss),
    "array": differing(keep(lambda factor: np.float32([factor])), lambda self, loss: loss * torch.tensor(self.kept)[0]),
    "item of a constant": differing(keep(torch.tensor), lambda self, loss: loss * self.kept.item()),
    "view of a table": differing(keep(lambda factor: TABLE[int(2 * factor)]), lambda self, loss: loss * self.kept),
    "object": differing(keep(holding), lambda self, loss: self.kept.scaled(loss)),
    "closure": differing(keep(lambda factor: lambda loss: loss * factor), lambda self, loss: self.kept(loss) + 1),
    "computed name": differing(keep(), lambda self, loss: loss * getattr(self, "tpek"[::-1])),
    "criterion": differing(
        keep(lambda factor: nn.HuberLoss(delta=factor / 9)), lambda self, loss: self.kept(loss, torch.zeros(()))
    ),
    "global": differing(lambda _, factor: FACTORS.update(now=factor), lambda _, loss: loss * factor_of_the_process()),
    "class": differing(lambda _, factor: setattr(Holder, "factor", factor), lambda _, loss: Holder().scaled(loss)),
    "environment": differing(
        lambda _, factor: os.environ.update(FACTOR=str(factor)), lambda _, loss: loss * float(os.environ["FACTOR"])
    ),
    "layer": with_model(
        lambda: nn.Sequential(nn.Linear(7, 9), nn.LeakyReLU(), nn.Linear(9, 3)),
        differing(lambda self, factor: setattr(self.model[1], "negative_slope", factor / 4), unchanged),
    ),
}


@pytest.mark.parametrize("difference", DIFFERENCES)
def test_each_client_trains_with_its_own_values(difference, monkeypatch):
    monkeypatch.setenv("FACTOR", "1")
    assert_like_the_loop(Host(DIFFERENCES[difference], epochs=1), clients=[0, 5])


def test_a_loader_may_change_what_the_loss_reads_between_batches():
    class Annealed(Dense):
        def make_loader(self, split, batch_size, generator=None):
            self.factor = torch.ones(())
            for batch in super().make_loader(split, batch_size, generator):
                self.factor *= 0.5
                yield batch

        def loss(self, outputs, targets):
            return self.factor * cross_entropy(outputs, targets)

    assert_like_the_loop(Host(Annealed, epochs=1), clients=[0, 1])


def test_make_loader_sees_the_round_s_model():
    class Taught(Dense):
        def examples(self):
            x, _ = super().examples()
            return x, self.model(x).argmin(1)

    assert_like_the_loop(Host(Taught), clients=[0, 1])


def own(name):
    return type("Own", (Dense,), {name: lambda *_: None})


def scaled_by(factor, **attributes):
    """Return a trainer whose loss has a factor, which is a function of the trainer and the outputs."""

    def loss(self, outputs, targets):
        return cross_entropy(outputs, targets) * factor(self, outputs)

    return type("Scaled", (Dense,), {"loss": loss, **attributes})


def hooked(register):
    def make():
        register(model := nn.Linear(7, 3))
        return model

    return with_model(make)


class Counting(nn.Linear):
    calls = 0

    def forward(self, x):
        self.calls += 1
        return super().forward(x)


class Averaging(nn.Linear):
    def __init__(self):
        super().__init__(7, 3)
        self.mean = torch.zeros(7)

    def forward(self, x):
        return super().forward(x - self.mean.lerp_(x.mean(0), 0.1))


class Clamping(nn.Linear):
    def forward(self, x):
        self.weight.data = self.weight.data.clamp(-0.1, 0.1)
        return super().forward(x)


class Mining(Dense):
    def make_loader(self, split, batch_size, generator=None):
        return ((x, self.model(x).argmin(1)) for x, _ in super().make_loader(split, batch_size, generator))


class Shrinking(Dense):
    def make_loader(self, split, batch_size, generator=None):
        nn.init.zeros_(self.model[0].bias)
        return super().make_loader(split, batch_size, generator)


class Scaling(Dense):
    def forward(self, batch):
        return self.model(batch[0].div_(2)), batch[1]


def caught(_, outputs):
    try:
        return outputs.sum().item()
    except Exception:  # noqa: BLE001
        return 1.0


@lru_cache
def hidden():
    return torch.ones(())


hidden()
COUNTER, GENERATOR, SCHEDULE = itertools.count(), np.random.default_rng(0), (1 / step for step in range(1, 99))
REFUSED = {
    **{name: (own(name), f"its own {name}") for name in ("fit", "train", "load", "make_optimizer")},
    "item": (scaled_by(lambda _, outputs: outputs.max().item()), r"values of a tensor, through \.item"),
    "condition": (scaled_by(lambda _, outputs: 1 if outputs.sum() > 0 else 2), "or a condition"),
    "caught": (scaled_by(caught), "values of a tensor"),
    "numpy": (scaled_by(lambda _, outputs: float(outputs.detach().numpy().max())), r"through \.numpy"),
    "list": (
        scaled_by(lambda _, outputs: outputs.tolist()[0][0]),
        r"through \.tolist.*refusals\.py, line \d",
    ),
    "mask": (with_loss(lambda outputs, targets: outputs[targets > 0].sum()), "the operation index"),
    "counter": (with_model(lambda: Counting(7, 3)), "changes calls"),
    "kept outputs": (
        scaled_by(lambda self, outputs: setattr(self, "last", outputs) or self.last.max()),
        "changes last",
    ),
    "lazy": (scaled_by(lambda self, _: self.lazy, lazy=cached_property(lambda _: 2.0)), "changes lazy"),
    "global counter": (scaled_by(lambda *_: next(COUNTER)), "changes COUNTER"),
    "generator": (scaled_by(lambda *_: next(SCHEDULE)), "can advance the generator"),
    "clock": (scaled_by(lambda *_: time.perf_counter() % 1), "something else in each call"),
    "constant": (with_model(Averaging), "changes the tensor mean"),
    "data": (with_model(lambda: Clamping(7, 3)), r"assigns to \.data"),
    "batch": (Scaling, "changes the batch in place"),
    "unknown tensor": (scaled_by(lambda *_: hidden()), "from an unknown place"),
    "Python's random": (scaled_by(lambda *_: 1 + (random.random() < 1e-9)), "from Python or NumPy"),
    "NumPy's random": (scaled_by(lambda *_: 1 + (np.random.rand() < 1e-9)), "from Python or NumPy"),  # noqa: NPY002
    "NumPy's generator": (scaled_by(lambda *_: 1 + (GENERATOR.random() < 1e-9)), "changes GENERATOR"),
    "own generator": (scaled_by(lambda *_: torch.rand((), generator=torch.Generator())), "Generator of its own"),
    "seed": (scaled_by(lambda *_: torch.default_generator.manual_seed(1) and torch.rand(())), "seeds or restores"),
    "sampling": (scaled_by(lambda _, outputs: outputs.sigmoid().bernoulli().mean()), "operation bernoulli"),
    "layer's hook": (hooked(lambda model: model.register_forward_hook(lambda *_: None)), "Linear has a hook"),
    "parameter's hook": (hooked(lambda model: model.weight.register_hook(torch.sign)), "hook on its gradient"),
    "sparse": (with_model(lambda: nn.Sequential(nn.Embedding(WORDS, 2, sparse=True), nn.Flatten()), Words), "sparse"),
    "bfloat16": (with_model(lambda: nn.Linear(7, 3).bfloat16()), "has the type torch.bfloat16"),
    "cumulative BatchNorm": (around(lambda: nn.BatchNorm1d(13, momentum=None)), "values of a tensor"),
    "changing loader": (Shrinking, "changes the module's tensors"),
    "metrics of weights": (
        type("Measuring", (Dense,), {"metrics": lambda self, *_: {"norm": self.model[0].weight.norm()}}),
        "metrics reads the module's parameters",
    ),
    "mining": (Mining, "the loader calls the module"),
}


@pytest.mark.parametrize("case", REFUSED)
def test_the_group_refuses_with_the_cause(case):
    kind, cause = REFUSED[case]
    with pytest.raises(SettingsError, match=rf"^training\.vectorize: .*{cause}.*remove the setting$"):
        Host(kind).group()


@pytest.mark.parametrize("case", ["item", "changing loader"])
def test_a_lane_refuses_what_a_client_without_examples_could_not_show(case):
    kind, cause = REFUSED[case]
    host = Host(kind)
    group = host.group(2)
    with pytest.raises(SettingsError, match=cause):
        group.lane(host.trainer(0), host.config(0))


@pytest.mark.parametrize(
    ("settings", "error", "cause"),
    [
        ({"mixed_precision": "BFloat16"}, SettingsError, "mixedPrecision"),
        ({"optimizer": {"name": "Lion"}}, SettingsError, "'Lion' is not known"),
        ({"optimizer": {"parameters": {"beta1": 0.5}}}, SettingsError, "SGD has no beta1"),
        ({"optimizer": {"name": "Adam"}, "correction": {}}, TrainerError, "relies on the steps of SGD"),
    ],
)
def test_settings_are_refused(settings, error, cause):
    with pytest.raises(error, match=cause):
        Host(Dense, **settings).group()


def damaged(base, column, value):
    class Damaged(base):
        def examples(self):
            examples = super().examples()
            if self.context.index == 5:
                examples[column][-1] = value
            return examples

    return Damaged


@pytest.mark.parametrize(
    ("model", "column", "value"), [("tied", 0, WORDS), ("tied", 0, -1), ("dense", 1, 3), ("dense", 1, -1)]
)
def test_an_index_out_of_range_fails_as_in_the_loop_instead_of_reading_a_neighbour(model, column, value):
    host = Host(damaged(ZOO[model], column, value))
    for train in (host.in_turn, host.together):
        with pytest.raises((IndexError, RuntimeError), match="out of"):
            train([0, 5, 1])


@pytest.mark.parametrize("model", ["dense", "convolutions"])
def test_a_client_with_nan_does_not_reach_its_neighbours(model):
    healthy, found = Host(ZOO[model]).together([0, 1]), Host(damaged(ZOO[model], 0, torch.nan)).together([5, 0, 1])
    assert any(np.isnan(array).any() for array in found[5].delta.values())
    assert [bits(found[index]) for index in healthy] == list(map(bits, healthy.values()))


def test_a_cancelled_training_stops():
    cancelled = []

    def check():
        if cancelled:
            raise Cancelled

    host = Host(Dense, check_cancelled=check)
    group = host.group()
    lane = group.lane(host.trainer(0), host.config(0))
    cancelled.append(True)
    with pytest.raises(Cancelled):
        group.train([lane])
    with pytest.raises(Cancelled):
        group.lane(host.trainer(0), host.config(0))
