"""Recognise the words with which a column or a folder assigns examples to training, validation or test.

With ``data.parameters.split``, the readers of tables, images and texts obey such a given split, in place of holding out
a random share. Without it, they use `is_split_column` to warn that the job may train on test rows.
"""

import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_client.errors import ColumnError


class Side(Enum):
    """A part of a given split."""

    TRAINING = auto()
    VALIDATION = auto()
    TEST = auto()


_WORDS: Final = {
    **dict.fromkeys(("train", "training", "trainval"), Side.TRAINING),
    **dict.fromkeys(("val", "valid", "validate", "validation", "dev", "eval", "evaluation"), Side.VALIDATION),
    **dict.fromkeys(("test", "testing", "holdout", "heldout"), Side.TEST),
}
_SPLIT_NAMES: Final = frozenset({"split", "splits", "datasplit", "set", "subset", "dataset", "partition", "usage"})
RESERVED_NOTE: Final = "the validation rows are held out, and the test rows are left out (data.parameters.split)"


@dataclass(frozen=True, slots=True, kw_only=True)
class GivenSplit:
    """The split that a column states. Both arrays have a boolean for each row."""

    is_held_out: Array
    """True for all rows that are not trained on."""
    is_reserved: Array
    """True for the test rows of a file that also has validation rows. A job chooses its best round by the rows that
    it evaluates on, so it does not use these at all, and they remain a fair final test."""


def side_of(word: str) -> Side | None:
    """Return the side that a word such as ``Train`` or ``test_set`` means; ``None`` for any other word."""
    stem = re.sub(r"(dataset|set|data|split|images|cohort)$", "", _squeezed(word))
    return _WORDS.get(stem)


def is_split_column(name: str, cells: Iterable[str]) -> bool:
    """Return whether a column seems to state a split, given all its cells or its distinct ones.

    Under a usual name, one known word is enough. Otherwise all words must be known, and include both sides: a column
    of vehicles may have ``train``, and one of trial arms ``test``.
    """
    sides = {side_of(cell) for cell in set(cells) if cell.strip()}
    if _squeezed(name) in _SPLIT_NAMES:
        return any(side is not None for side in sides)
    are_all_known = None not in sides
    return are_all_known and Side.TRAINING in sides and len(sides) > 1


def given_split(key: str, cells: Sequence[str], source: str, line_of: Callable[[int], int]) -> GivenSplit:
    """Return the split that the cells of the column ``key`` state. One of its sides may be empty.

    Raises:
        ColumnError: A cell is empty or has an unknown word. The error quotes no cell.
    """
    sides = {cell: side_of(cell) for cell in set(cells)}
    if None in sides.values():
        row = next(row for row, cell in enumerate(cells) if sides[cell] is None)
        fault = "an unknown word" if cells[row].strip() else "a missing value"
        remedy = "write train, validation or test, or map the values with data.parameters.recode"
        problem = f"{fault} in column {key!r} (data.parameters.split); {remedy}"
        # The message that may leave the site lacks the column's name, which the site may withhold.
        public = f"a row has {fault} in the column of data.parameters.split; {remedy}"
        raise ColumnError(f"{source}: line {line_of(row)} has {problem}", public)
    is_held_out = np.array([sides[cell] is not Side.TRAINING for cell in cells], bool)
    is_test = np.array([sides[cell] is Side.TEST for cell in cells], bool)
    has_validation = Side.VALIDATION in sides.values()
    return GivenSplit(is_held_out=is_held_out, is_reserved=is_test & has_validation)


def _squeezed(word: str) -> str:
    return re.sub(r"[\s_.-]", "", word.lower())
