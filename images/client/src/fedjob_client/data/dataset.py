"""A client's examples, as trainers use them and as loaders provide them.

A `Split` is features and labels. A `Dataset` is one client's training and held-out splits, as ``context.load_data()``
returns them. A `Source` is a whole built-in data set, before it is divided among clients. The helpers that seed random
number generators are here too.
"""

import math
import random
import sys
from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass, replace
from functools import cache, cached_property
from pathlib import Path
from typing import Any, Final, TypeAlias

import numpy as np
import numpy.typing as npt

from fedjob_client.errors import DataError
from fedjob_protocol._numerics.patients import (
    patients_of,
)
from fedjob_protocol.config import DataConfig

MAX_CLASSES: Final = 1_000_000
Array: TypeAlias = npt.NDArray[Any]
Image: TypeAlias = tuple[int, int, int]
"""Height, width, channels."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Heading:
    """Label name and notes of a ``csv`` file."""

    label: str | None
    """Name of the label's column."""
    notes: tuple[str, ...]
    """The reader's guesses."""
    parted: str | None = None
    """Name of a column of patients whose rows would be both trained on and held out."""


@dataclass(frozen=True, slots=True)
class Split:
    """Examples: row ``i`` of `x` belongs to ``y[i]``.

    Raises:
        DataError: The two differ in length.
    """

    x: Array
    """Features, examples first; float32 for classification, float64 for regression."""
    y: Array
    """Labels from 0 as int64, or values as float64."""
    _: KW_ONLY
    image: Image | None = None
    """Size of the images, if examples are images. Rows of `x` have the pixels row by row, with the channels of each
    pixel side by side."""
    names: tuple[str, ...] | None = None
    """Names of the columns of `x`, if they have any."""
    heading: Heading | None = None
    users: Array | None = None
    """A hash of each example's user, until the dataset is divided."""
    patients: Array | None = None
    """A hash of each example's patient, with ``data.parameters.group``; ``None`` if each is another patient."""

    def __post_init__(self) -> None:
        if self.x.shape[:1] != self.y.shape:
            raise DataError(f"x has shape {self.x.shape}, y has shape {self.y.shape}: expected one y for each row of x")
        if self.image is not None and math.prod(self.image) != math.prod(self.x.shape[1:]):
            raise DataError(f"x has shape {self.x.shape}: its rows are not images of size {self.image}")

    def __len__(self) -> int:
        return len(self.y)

    def users_of(self, rows: Array | slice) -> Array | None:
        """Return the users of some examples, if they are known."""
        return None if self.users is None else self.users[rows]


class Dataset:
    """One client's training and held-out examples, each read at its first use.

    Args:
        train: Reads this client's part of the training examples.
        test: Reads the held-out examples: this client's part of a divided dataset, otherwise all.
        count_classes: Returns the number of classes of the whole dataset, or ``None`` for regression.
    """

    def __init__(
        self, *, train: Callable[[], Split], test: Callable[[], Split], count_classes: Callable[[], int | None]
    ) -> None:
        self._read_train = train
        self._read_test = test
        self._count_classes = count_classes

    @cached_property
    def train(self) -> Split:
        """Training examples of this client; raises `DataError`."""
        return self._read_train()

    @cached_property
    def test(self) -> Split:
        """Held-out examples; raises `DataError`."""
        return self._read_test()

    @cached_property
    def num_classes(self) -> int | None:
        """Number of classes in the whole dataset; ``None`` for regression; raises `DataError`."""
        return self._count_classes()

    @property
    def image(self) -> Image | None:
        """Height, width and channels if examples are images; raises `DataError`."""
        loaded = self.loaded_test
        return self.train.image if loaded is None else loaded.image

    @property
    def loaded_test(self) -> Split | None:
        """Held-out examples, if they were read already."""
        return self.__dict__.get("test")  # where the cached property is stored

    @property
    def loaded(self) -> Split | None:
        """The training examples, or else the held-out ones, if they were read already."""
        split: Split | None = self.__dict__.get("train", self.loaded_test)
        return split

    def changed(self, change: Callable[[Split], Split]) -> "Dataset":
        """Return a dataset whose examples have passed through a function."""
        train = self._read_train
        test = self._read_test
        other = Dataset(train=lambda: change(train()), test=lambda: change(test()), count_classes=self._count_classes)
        for name in ("train", "test"):
            if name in self.__dict__:  # a split that was read already is not read again
                other.__dict__[name] = change(self.__dict__[name])
        return other

    @classmethod
    def of(cls, train: Split, test: Split, *, num_classes: int | None) -> "Dataset":
        """Create a dataset from arrays in memory."""
        return cls(train=lambda: train, test=lambda: test, count_classes=lambda: num_classes)


@dataclass(frozen=True, slots=True, kw_only=True)
class Source:
    """A whole data set, before it is limited and divided. Features may have any type of number."""

    train: Callable[[], Split]
    test: Callable[[], Split]
    count_classes: Callable[[], int | None]
    scale: float = 1.0
    """Divisor of the features."""
    depends_on_index: bool = False
    """True if each client has other training examples, even before a partition."""

    def part(self, split: Split, rows: Array | slice) -> Split:
        """Return some examples. Features are converted and scaled only for these."""
        x = split.x[rows]
        has_class_labels = split.y.dtype.kind == "i"
        kind = np.float32 if has_class_labels else np.float64
        x = x.astype(kind, copy=False) if self.scale == 1 else np.divide(x, self.scale, dtype=kind)
        return replace(split, x=x, y=split.y[rows], users=None, patients=patients_of(split.patients, rows))


def class_labels(y: Array, classes: int | None, what: str) -> Array:
    """Return class labels as int64; raise `DataError` unless they are whole numbers below ``classes``."""
    top = (classes or MAX_CLASSES) - 1
    if len(y) and (y.min() < 0 or y.max() > top or not (y == np.floor(y)).all()):
        raise DataError(f"{what} has labels from {y.min():.9g} to {y.max():.9g}, expected integers from 0 to {top}")
    return y.astype(np.int64)


def path_of(config: DataConfig) -> Path:
    """Return ``data.path``; raise `DataError` if it is not set."""
    if config.path is None:
        raise DataError(f"data.path: the data set {config.name} needs the path of its files")
    return Path(config.path)


def random_generator(*key: int) -> np.random.Generator:
    """Return a random number generator that depends on the key only, with the same numbers on every machine."""
    return np.random.Generator(np.random.PCG64(np.random.SeedSequence(key)))


def seed_everything(seed: int) -> None:
    """Seed the global random number generators of Python, NumPy and, if it is loaded, PyTorch."""
    random.seed(seed)
    np.random.seed(seed % 2**32)  # noqa: NPY002 - the global generator is used by other code
    seed_torch(seed)


def seed_torch(seed: int) -> None:
    """Seed the generators of PyTorch, if it is loaded."""
    if torch := sys.modules.get("torch"):
        if _has_accelerator(torch):
            torch.manual_seed(int(seed))
        else:
            # torch.manual_seed formats the call stack for each kind of accelerator, as slowly as a small training.
            torch.default_generator.manual_seed(int(seed))


@cache
def _has_accelerator(torch: Any) -> bool:
    """Return whether PyTorch may find a device. CUDA's are counted without starting its driver."""
    if not hasattr(torch, "accelerator"):
        return True
    try:
        kind = torch.accelerator.current_accelerator()
    except RuntimeError:  # PyTorch 2.6 raises if there is none
        return False
    return kind is not None and (kind.type != "cuda" or torch.cuda.device_count() > 0)
