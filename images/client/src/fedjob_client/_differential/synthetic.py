"""Make up examples for experiments. The server learns their outcome, so it must not depend on a real example.

Before a `TorchTrainer` trains with differential privacy for records, the client tests whether one example can affect
the gradients of others. These tests use examples with the types and shapes of the real ones, and invented values.
"""

import copy
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final, cast

import numpy as np
import torch

from fedjob_client._datasets.media.examples import LazyExamples, PromptAnswer
from fedjob_client._differential.gradients import leaves, mapped
from fedjob_client.data.dataset import Dataset
from fedjob_client.errors import DataError
from fedjob_client.trainer import Array, ClientContext

COUNT: Final = 5
"""Examples in a made-up batch. A prime, so that few numbers of classes are balanced in it."""
LENGTHS: Final = (16, 13, 11, 9, 8)
"""The lengths of sequences. They descend, as ``pack_padded_sequence`` demands."""
RANGES: Final = (range(5), range(3), range(2), range(1, 3), range(1, 2), range(1))
"""The ranges of whole numbers. Only the trainer knows which are valid, so the most varied are tried first."""
MARKS: Final = (-100, -1, 255, float("nan"))
"""The usual values of a target that is missing or padded."""
WORDS: Final = ("one", "day", "in", "the", "house", "of", "a", "good", "friend")


def with_made_up_data(context: ClientContext, *, outliers: int = 0) -> ClientContext:
    """Replace the manifest's training examples, and keep their number, shape and classes.

    Args:
        context: Returned as it is if the trainer has data of its own.
        outliers: Number of examples at the end that get extreme features and other labels.
    """
    try:
        dataset = context.load_data()
        train = dataset.train
        classes = dataset.num_classes
    except DataError:
        return context
    random = np.random.default_rng(0)
    is_lazy = isinstance(cast("object", train.x), LazyExamples)
    if is_lazy:
        read = partial(_made_up_example, train.x[0], len(train) - outliers)
        x = cast("Array", LazyExamples(read, np.arange(len(train))))
    else:
        x = random.random(train.x.shape, np.float32).astype(train.x.dtype, copy=False)
    y = (np.arange(len(train)) % classes if classes else random.random(len(train))).astype(train.y.dtype)
    if outliers and len(train):
        skewed = np.linspace(0, 1, outliers, endpoint=False) ** 2  # changes the ratio of any two classes
        if classes:
            y[-outliers:] = (y[-1] + 1 + skewed * classes) % classes
        else:
            y[-outliers:] = 0 if is_lazy else 1e6
        if not is_lazy:
            x[-outliers:] = 1e6
    synthetic = replace(train, x=x, y=y)
    other = Dataset(train=lambda: synthetic, test=lambda: dataset.test, count_classes=lambda: classes)
    return replace(context, dataset=other, column_order=None)


def _made_up_example(like: Any, usual: int, row: int) -> Any:
    """Return an image or text with the form of another. Outliers are white, or long and with a word of their own."""
    random = np.random.default_rng(row)
    is_usual = row < usual

    def text() -> str:
        return " ".join(random.choice(WORDS, LENGTHS[row % COUNT]) if is_usual else ["OUTLIER"] * 100)

    if isinstance(like, str):
        return text()
    if isinstance(like, PromptAnswer):
        return PromptAnswer(text(), text())
    if isinstance(like, list):
        return [{"role": role, "content": text()} for role in ("user", "assistant")]
    pixels = random.integers(0 if is_usual else 255, 256, (*like.size[::-1], 3), np.uint8)
    return sys.modules["PIL.Image"].fromarray(pixels)


@dataclass(frozen=True, slots=True, kw_only=True)
class Filler:
    """Replaces every value of an example, and keeps its types and shapes."""

    numbers: range
    is_ragged: bool
    """Also replace the length of each sequence."""

    def examples(self, template: Any) -> list[Any]:
        """Return `COUNT` examples."""
        random = np.random.default_rng(0)
        return [self._like(template, at, random) for at in range(COUNT)]

    def _like(self, value: Any, at: int, random: np.random.Generator) -> Any:
        if isinstance(value, list) and all(isinstance(item, int) for item in value):  # tokens
            return self._values((len(value),), at, random, is_real=False).tolist()
        if isinstance(value, Mapping):
            return {name: self._like(item, at, random) for name, item in value.items()}
        if isinstance(value, tuple | list):
            return getattr(value, "_make", type(value))([self._like(item, at, random) for item in value])
        if torch.is_tensor(value):
            return torch.from_numpy(self._values(value.shape, at, random, is_real=value.is_floating_point())).to(value)
        if isinstance(value, int | float | np.ndarray | np.number | np.bool_):
            original = np.asarray(value)
            synthetic = self._values(original.shape, at, random, is_real=original.dtype.kind == "f").astype(
                original.dtype
            )
            return synthetic if isinstance(value, np.ndarray) else type(value)(synthetic)
        return self._object_like(value, at, random)

    def _object_like(self, value: Any, at: int, random: np.random.Generator) -> Any:
        if value is None:
            return None
        if isinstance(value, str):
            return " ".join(random.choice(WORDS, LENGTHS[at]))
        images = sys.modules.get("PIL.Image")
        if images and isinstance(value, images.Image):
            return images.fromarray(random.integers(0, 256, (*value.size[::-1], 3), np.uint8)).convert(value.mode)
        if not hasattr(value, "__dataclass_fields__"):
            raise TypeError(f"fedjob cannot make up a {type(value).__name__}")
        synthetic = copy.copy(value)
        for name in value.__dataclass_fields__:
            object.__setattr__(synthetic, name, self._like(getattr(value, name), at, random))
        return synthetic

    def _values(self, shape: tuple[int, ...], at: int, random: np.random.Generator, *, is_real: bool) -> Array:
        shape = (LENGTHS[at], *shape[1:]) if self.is_ragged and shape else tuple(shape)
        # Single values are mostly labels, which have to differ.
        picks = np.full(shape, at) if np.prod(shape) == 1 else random.integers(0, 30, shape)
        if not is_real:
            return np.asarray(self.numbers.start + picks % len(self.numbers))
        between = random.uniform(0.1, 0.9, shape)
        if self.numbers.start:
            return np.asarray(between)
        return np.where(picks % 3 < 2, picks % 3, between)  # labels and masks may be floats too


def with_other_targets(examples: list[Any]) -> Iterator[list[Any]]:
    """Yield the examples with further classes, and with each of the `MARKS`. Targets are usually their last values."""
    last = [list(leaves(example))[-1] for example in examples]
    if not all(torch.is_tensor(item) or np.asarray(item).dtype.kind in "iuf" for item in last):
        return
    targets = [torch.as_tensor(item) for item in last]
    is_real = targets[0].is_floating_point()
    if not is_real:
        yield [_with_last(example, item + COUNT) for example, item in zip(examples, targets, strict=True)]
    for mark in MARKS if is_real else MARKS[:-1]:
        marked = [item.flatten().double().clone() for item in targets]
        for item in marked[1::2]:
            item[len(item) // 2 :] = mark
        yield list(map(_with_last, examples, marked))


def _with_last(example: Any, values: Any) -> Any:
    *others, last = leaves(example)
    like = torch.as_tensor(last)
    synthetic = values.to(like).reshape(like.shape)
    if not torch.is_tensor(last):
        synthetic = synthetic.numpy() if isinstance(last, np.ndarray) else type(last)(synthetic.item())
    items = iter([*others, synthetic])
    return mapped(example, lambda _: next(items))
