"""The types in which a trainer gets images and texts.

With these data sets, ``context.load_data().train.x`` is `LazyExamples` in place of an array. Each example is read when
it is used, so the data need not fit into memory.
"""

from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt


class PromptAnswer(NamedTuple):
    """An example for a language model, which learns only the answer."""

    prompt: str
    answer: str


class LazyExamples:
    """A sequence whose items are read on each access.

    An item of ``images`` is an upright RGB image of Pillow. An item of ``texts`` is a `str`, a `PromptAnswer`, or a
    list of chat messages with ``role`` and ``content``. A slice or an array of positions gives another `LazyExamples`.

    Args:
        read: Returns the item of a row.
        rows: The row of each position.
    """

    def __init__(self, read: Callable[[int], Any], rows: npt.NDArray[np.int64]) -> None:
        self._read = read
        self._rows = rows

    @property
    def shape(self) -> tuple[int]:
        """The number of examples, as an array would tell it."""
        return (len(self._rows),)

    @property
    def rows(self) -> npt.NDArray[np.int64]:
        """The row of each position. It tells two parts of one data set apart without reading them."""
        return self._rows

    def __len__(self) -> int:
        return len(self._rows)

    def __getitem__(self, at: Any) -> Any:
        rows = self._rows[at]
        is_single = rows.ndim == 0
        return self._read(int(rows)) if is_single else LazyExamples(self._read, rows)

    def __iter__(self) -> Iterator[Any]:
        return (self._read(int(row)) for row in self._rows)
