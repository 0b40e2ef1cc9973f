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

from fedjob_client._datasets.examples import LazyExamples, PromptAnswer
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
    is_lazy = isinstance(cast("object", train.x), LazyExamples)  # images or texts, which are read one at a time
    if is_lazy:
        first_outlier = len(train) - outliers
        read = partial(_made_up_example, train.x[0], first_outlier)
        x = cast("Array", LazyExamples(read, np.arange(len(train))))
    else:
        x = random.random(train.x.shape, np.float32).astype(train.x.dtype, copy=False)
    targets = np.arange(len(train)) % classes if classes else random.random(len(train))
    y = targets.astype(train.y.dtype)
    if outliers and len(train):
        # The outliers' labels begin at the class after the last row's, and are spread unevenly, so that the ratio of
        # any two classes changes.
        skewed = np.linspace(0, 1, outliers, endpoint=False) ** 2
        if classes:
            y[-outliers:] = (y[-1] + 1 + skewed * classes) % classes
        else:
            y[-outliers:] = 0 if is_lazy else 1e6
        if not is_lazy:
            x[-outliers:] = 1e6
    synthetic = replace(train, x=x, y=y)
    other = Dataset(train=lambda: synthetic, test=lambda: dataset.test, count_classes=lambda: classes)
    return replace(context, dataset=other, column_order=None)


def _made_up_example(like: Any, first_outlier: int, row: int) -> Any:
    """Return an image or text with the form of another. Outliers are white, or long and with a word of their own."""
    random = np.random.default_rng(row)
    is_usual = row < first_outlier

    def text() -> str:
        return " ".join(random.choice(WORDS, LENGTHS[row % COUNT]) if is_usual else ["OUTLIER"] * 100)

    if isinstance(like, str):
        return text()
    if isinstance(like, PromptAnswer):
        return PromptAnswer(text(), text())
    if isinstance(like, list):  # a chat
        return [{"role": role, "content": text()} for role in ("user", "assistant")]
    width, height = like.size
    darkest = 0 if is_usual else 255
    pixels = random.integers(darkest, 256, (height, width, 3), np.uint8)
    return sys.modules["PIL.Image"].fromarray(pixels)


@dataclass(frozen=True, slots=True, kw_only=True)
class Filler:
    """Replaces every value of an example, and keeps its types and shapes."""

    numbers: range
    """The integers to use. If they start above 0, floats avoid 0 and 1 as well."""
    is_ragged: bool
    """Also replace the length of each sequence."""

    def examples(self, template: Any) -> list[Any]:
        """Return `COUNT` examples."""
        random = np.random.default_rng(0)
        return [self._like(template, row, random) for row in range(COUNT)]

    def _like(self, value: Any, row: int, random: np.random.Generator) -> Any:
        """Return a value of the same form for the made-up example number ``row``."""
        if isinstance(value, list) and all(isinstance(item, int) for item in value):  # tokens
            return self._values((len(value),), row, random, is_float=False).tolist()
        if isinstance(value, Mapping):
            return {name: self._like(item, row, random) for name, item in value.items()}
        if isinstance(value, tuple | list):
            rebuild = getattr(value, "_make", type(value))  # a named tuple has `_make`
            return rebuild([self._like(item, row, random) for item in value])
        if torch.is_tensor(value):
            values = self._values(value.shape, row, random, is_float=value.is_floating_point())
            return torch.from_numpy(values).to(value)
        if isinstance(value, int | float | np.ndarray | np.number | np.bool_):
            original = np.asarray(value)
            values = self._values(original.shape, row, random, is_float=original.dtype.kind == "f")
            synthetic = values.astype(original.dtype)
            return synthetic if isinstance(value, np.ndarray) else type(value)(synthetic)
        return self._object_like(value, row, random)

    def _object_like(self, value: Any, row: int, random: np.random.Generator) -> Any:
        if value is None:
            return None
        if isinstance(value, str):
            return " ".join(random.choice(WORDS, LENGTHS[row]))
        images = sys.modules.get("PIL.Image")
        if images and isinstance(value, images.Image):
            width, height = value.size
            return images.fromarray(random.integers(0, 256, (height, width, 3), np.uint8)).convert(value.mode)
        if not hasattr(value, "__dataclass_fields__"):
            raise TypeError(f"fedjob cannot make up a {type(value).__name__}")
        synthetic = copy.copy(value)
        for name in value.__dataclass_fields__:
            # The dataclass may be frozen.
            object.__setattr__(synthetic, name, self._like(getattr(value, name), row, random))
        return synthetic

    def _values(self, shape: tuple[int, ...], row: int, random: np.random.Generator, *, is_float: bool) -> Array:
        shape = (LENGTHS[row], *shape[1:]) if self.is_ragged and shape else tuple(shape)
        # Single values are mostly labels, which have to differ.
        picks = np.full(shape, row) if np.prod(shape) == 1 else random.integers(0, 30, shape)
        if not is_float:
            return np.asarray(self.numbers.start + picks % len(self.numbers))
        fractions = random.uniform(0.1, 0.9, shape)
        avoids_zero = self.numbers.start > 0
        if avoids_zero:
            return np.asarray(fractions)
        # Labels and masks may be floats too, so a third of the values are 0, and a third are 1.
        return np.where(picks % 3 < 2, picks % 3, fractions)


def with_other_targets(examples: list[Any]) -> Iterator[list[Any]]:
    """Yield the examples with further classes, and with each of the `MARKS`. Targets are usually their last values."""
    last = [list(leaves(example))[-1] for example in examples]
    if not all(torch.is_tensor(item) or np.asarray(item).dtype.kind in "iuf" for item in last):
        return
    targets = [torch.as_tensor(item) for item in last]
    is_float = targets[0].is_floating_point()
    if not is_float:
        yield [_with_last(example, item + COUNT) for example, item in zip(examples, targets, strict=True)]
    marks = MARKS if is_float else [mark for mark in MARKS if isinstance(mark, int)]
    for mark in marks:
        marked = [item.flatten().double().clone() for item in targets]
        for item in marked[1::2]:  # the second half of every other example, like padding
            item[len(item) // 2 :] = mark
        yield list(map(_with_last, examples, marked))


def _with_last(example: Any, values: Any) -> Any:
    """Return a copy of a nested example with other values in its last item, which keeps its type and shape."""
    *others, last = leaves(example)
    like = torch.as_tensor(last)
    synthetic = values.to(like).reshape(like.shape)
    if not torch.is_tensor(last):
        synthetic = synthetic.numpy() if isinstance(last, np.ndarray) else type(last)(synthetic.item())
    items = iter([*others, synthetic])
    return mapped(example, lambda _: next(items))
