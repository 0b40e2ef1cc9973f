"""Trainers for the tests of ``training.vectorize``, and two ways to train their clients."""

from dataclasses import replace

import numpy as np
import torch
from torch import nn
from torch.nn import functional
from torch.utils.data import DataLoader, TensorDataset

from fedjob_client._datasets.shared import SharedData
from fedjob_client._vectorize.choice import make_group
from fedjob_client.torch import TorchTrainer
from fedjob_client.trainer import TrainConfig, Update, make_trainer
from tests.unit.client.builders import a_context

BATCH = 5
SIZES = (15, 12, 0, 21, 3, 10, 17)
"""Whole batches, shorter last ones, none, a last one of a single row, and less than one."""
WORDS = 11


class Dense(TorchTrainer):
    """Each client generates examples of `shape`."""

    shape = (7,)

    def make_model(self):
        return nn.Sequential(nn.Linear(7, 13), nn.ReLU(), nn.Linear(13, 3))

    def examples(self):
        generator = torch.Generator().manual_seed(self.context.index)
        rows = SIZES[self.context.index % len(SIZES)]
        return self.inputs(rows, generator), torch.randint(3, (rows,), generator=generator)

    def inputs(self, rows, generator):
        return torch.randn(rows, *self.shape, generator=generator)

    def make_loader(self, split, batch_size, generator=None):
        return DataLoader(TensorDataset(*self.examples()), batch_size, shuffle=True, generator=generator)


class Words(Dense):
    def inputs(self, rows, generator):
        return torch.randint(WORDS, (rows, 4), generator=generator)


def with_model(make, base=Dense, **attributes):
    return type(base.__name__, (base,), {"make_model": lambda _: make(), **attributes})


def around(*layers, **attributes):
    """Put new copies of some layers between two dense ones."""
    return with_model(
        lambda: nn.Sequential(nn.Linear(7, 13), *(make() for make in layers), nn.Linear(13, 3)), **attributes
    )


class Recurrent(nn.Module):
    def __init__(self, kind, **options):
        super().__init__()
        self.words, self.cell = nn.Embedding(WORDS, 5, padding_idx=0), kind(5, 6, batch_first=True, **options)
        self.head = nn.Linear(12 if options.get("bidirectional") else 6, 3)

    def forward(self, x):
        return self.head(self.cell(self.words(x))[0][:, -1])


class Transformer(nn.Module):
    def __init__(self, dropout):
        super().__init__()
        self.words, self.places = nn.Embedding(WORDS, 6), nn.Parameter(torch.randn(4, 6))
        layer = nn.TransformerEncoderLayer(6, 2, 9, dropout, "gelu", batch_first=True)
        self.encoder, self.head = nn.TransformerEncoder(layer, 1, enable_nested_tensor=False), nn.Linear(6, 3)
        self.register_buffer("mask", nn.Transformer.generate_square_subsequent_mask(4))

    def forward(self, x):
        return self.head(self.encoder(self.words(x) + self.places, mask=self.mask).mean(1))


class Tied(nn.Module):
    def __init__(self):
        super().__init__()
        self.words, self.head = nn.Embedding(WORDS, 5), nn.Linear(5, WORDS)
        self.head.weight = self.words.weight
        self.unused = nn.Parameter(torch.ones(3))

    def forward(self, x):
        return self.head(self.words(x).sum(1).tanh())


class Reversal(torch.autograd.Function):
    @staticmethod
    def forward(_, x):
        return x.view_as(x)

    @staticmethod
    def backward(_, gradient):
        return -0.5 * gradient


class Handwritten(nn.Module):
    """Writes in place and through views, and has a literal, noise and its own derivative."""

    def __init__(self):
        super().__init__()
        self.first, self.second = nn.Linear(7, 8), nn.Parameter(torch.randn(8, 3) / 3)

    def forward(self, x):
        hidden = torch.zeros(len(x), 8, device=x.device)
        hidden += self.first(x + 0.1 * torch.randn_like(x))
        hidden[:, 1:3] *= torch.tensor([0.5, 2.0], device=x.device)
        left, right = hidden.chunk(2, dim=1)
        hidden = torch.cat([Reversal.apply(left).sigmoid(), torch.where(right > 0, right, right.detach() / 2)], 1)
        return hidden @ self.second


def frozen():
    model = nn.Sequential(nn.Linear(7, 13), nn.BatchNorm1d(13), nn.Tanh(), nn.Linear(13, 3))
    model[0].requires_grad_(requires_grad=False)
    return model


def convolutional(norm):
    layers = nn.Conv2d(2, 3, 3, padding=1), norm(), nn.ReLU(inplace=True), nn.MaxPool2d(2), nn.Dropout2d(0.2)
    return nn.Sequential(*layers, nn.Conv2d(3, 5, 2), nn.AdaptiveAvgPool2d(1), nn.Flatten(), nn.Linear(5, 3))


class Dicts(Dense):
    """Has a lazy data set, whose random numbers alternate with those of dropout."""

    def make_model(self):
        return nn.Sequential(nn.Linear(7, 9), nn.Dropout(0.3), nn.Linear(9, 3))

    def make_loader(self, split, batch_size, generator=None):
        def collate(rows):
            x, y = torch.utils.data.default_collate(rows)
            return {"kind": "noisy", "x": x + torch.rand(x.shape) / 9, "y": y}

        return DataLoader(list(zip(*self.examples(), strict=True)), batch_size, shuffle=True, collate_fn=collate)

    def forward(self, batch):
        return self.model(batch["x"]), batch["y"]

    def count(self, batch):
        return 2 * len(batch["y"]) if len(batch["y"]) < BATCH else BATCH


class Regression(Dense):
    task = "regression"

    def make_model(self):
        return nn.Sequential(nn.Linear(7, 5), nn.Softplus(), nn.Linear(5, 1))

    def examples(self):
        x, _ = super().examples()
        return x, x.sum(1) / 3

    def metrics(self, outputs, targets):
        return {"error": (outputs[:, 0] - targets).abs().max(), "one": 1}


class OfTheBatch(Dense):
    """Its loss is no mean over rows."""

    def loss(self, outputs, targets):
        wanted = functional.one_hot(targets, 3).float()
        pairs = (outputs @ outputs.T).logsumexp(1).sum() / 10
        return functional.binary_cross_entropy_with_logits(outputs, wanted) + pairs + outputs.std()


class Weighted(Dense):
    """Each client has its own weights of classes."""

    def make_loader(self, split, batch_size, generator=None):
        self.weights = 1 / (1 + torch.bincount(self.examples()[1], minlength=3).float())
        return super().make_loader(split, batch_size, generator)

    def loss(self, outputs, targets):
        return functional.cross_entropy(outputs, targets, self.weights.to(outputs.device))


def with_loss(loss):
    return type("Dense", (Dense,), {"loss": lambda _, outputs, targets: loss(outputs, targets)})


ZOO = {
    "dense": Dense,
    "logistic": with_model(lambda: nn.Linear(7, 3, bias=False)),
    "float64": with_model(lambda: nn.Sequential(nn.Linear(7, 9), nn.SiLU(), nn.Linear(9, 3)).double()),
    "activations": around(nn.GELU, nn.Tanh, nn.ELU, nn.Sigmoid, nn.Mish, nn.PReLU, nn.LeakyReLU),
    "layer norm and dropout": around(lambda: nn.LayerNorm(13), lambda: nn.Dropout(0.4), nn.GELU),
    "batch norm": around(lambda: nn.Dropout(0.2), lambda: nn.BatchNorm1d(13), nn.ReLU),
    "frozen": with_model(frozen),
    "only trainable": with_model(frozen, shared="trainable"),
    "convolutions": with_model(lambda: convolutional(lambda: nn.BatchNorm2d(3)), shape=(2, 6, 6)),
    "channels last": with_model(
        lambda: convolutional(lambda: nn.GroupNorm(1, 3)).to(memory_format=torch.channels_last), shape=(2, 6, 6)
    ),
    "tied": with_model(Tied, Words),
    "transformer": with_model(lambda: Transformer(0.0), Words),
    "transformer with dropout": with_model(lambda: Transformer(0.2), Words),
    "lstm": with_model(lambda: Recurrent(nn.LSTM, num_layers=2, dropout=0.2), Words),
    "gru": with_model(lambda: Recurrent(nn.GRU, bidirectional=True), Words),
    "handwritten": with_model(Handwritten),
    "dicts": Dicts,
    "regression": Regression,
    "loss of the batch": OfTheBatch,
    "class weights": Weighted,
    "ignored and smoothed": with_loss(
        lambda outputs, targets: (
            functional.cross_entropy(outputs, targets, ignore_index=0, label_smoothing=0.1, reduction="sum")
            + functional.cross_entropy(outputs, torch.cat([targets[:1] * 0, targets[1:]]), ignore_index=1)
        )
    ),
}


class Host:
    """Trains clients of one class from one model."""

    def __init__(self, kind, threads=1, **settings):
        self.kind, self.shared, self.threads = kind, SharedData(), threads
        self.settings = {"batch_size": BATCH, "epochs": 2, "learning_rate": 0.05} | settings
        self.params = self.trainer(0).init(1)

    def trainer(self, index):
        return make_trainer(self.kind, replace(a_context(index=index), shared_data=self.shared, threads=self.threads))

    def config(self, index):
        config = TrainConfig(round=1, seed=100 + index, **self.settings)
        if config.correction is None:
            return config
        generator = np.random.default_rng(index)
        arrays = {name: generator.normal(0, 0.1, array.shape).astype("f4") for name, array in self.params.items()}
        return config.model_copy(update={"correction": arrays})

    def group(self, index=0):
        return make_group(self.trainer(index), self.params, self.config(index))

    def in_turn(self, indices):
        return {index: self.trainer(index).train(self.params, self.config(index)) for index in indices}

    def together(self, indices):
        indices, updates = list(indices), {}
        group = self.group(indices[0])
        for at in range(0, len(indices), group.width):
            part = indices[at : at + group.width]
            stacked = group.train([group.lane(self.trainer(index), self.config(index)) for index in part])
            for lane, index in enumerate(part):
                updates[index] = Update(
                    delta={name: array[lane] for name, array in stacked.deltas.items()},
                    num_examples=stacked.examples[lane],
                    metrics=stacked.epochs[lane][-1] if stacked.examples[lane] else {},
                    step_sizes=stacked.step_sizes[lane] if "correction" in self.settings else None,
                )
        return updates
