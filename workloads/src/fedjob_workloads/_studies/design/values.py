"""The values of a column or of a formula's expression at one site, always as one array of floats.

The column ``["b", missing, "a"]`` is a category with the levels ``("a", "b")`` and the data ``[1, NaN, 0]``. Levels are
keys, in which yes and no are ``"1"`` and ``"0"``. Methods take the expression's ``node`` only to quote it in an error.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, Literal, Self

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._tables.keys import is_number, key_among, value_key
from fedjob_protocol._tables.summary import NO, YES
from fedjob_workloads._tables.formula.tree import FormulaError, Node


@dataclass(frozen=True, slots=True)
class Values:
    """One value for each row, or a single one for a literal."""

    data: Floats
    """``(rows,)``, with NaN for a missing value. A category has positions in `levels`, a date days since 1970."""
    kind: Literal["Number", "Logical", "Category", "Date"] = "Number"
    levels: tuple[str, ...] = ()
    """The keys of a category's values."""
    is_worded: bool = False
    """True for 1 and 0 that the file has as yes and no. To R, such a column is a factor."""

    def of(self, rows: Any) -> Self:
        """Return the values of some rows."""
        return replace(self, data=self.data[rows])

    def mapped(self, by_level: Sequence[float]) -> Floats:
        """Return a number for each row of a category, given one for each level."""
        lookup = np.array([*by_level, np.nan])  # a missing value takes the last entry
        positions = np.nan_to_num(self.data, nan=-1).astype(np.intp)
        return np.asarray(lookup[positions])

    def numbers(self, node: Node) -> Floats:
        """Return the numbers, also those by which a category is coded; raise `FormulaError` if it has none."""
        if self.kind == "Date":
            raise FormulaError(f"{node.text} has dates; use a difference of two, such as I(end - start)")
        if self.kind != "Category":
            return self.data
        with suppress(ValueError):
            return self.mapped([*map(float, self.levels)])
        raise FormulaError(f'{node.text} has words where numbers are needed; compare it, as in I(x == "word")')

    def as_category(self, node: Node) -> "Values":
        """Return the values with each number as a level."""
        if self.kind == "Category":
            return self
        is_missing = np.isnan(self.numbers(node))
        numbers = np.unique(self.data[~is_missing])
        codes = np.where(is_missing, np.nan, np.searchsorted(numbers, self.data))
        return Values(codes, "Category", tuple(map(value_key, numbers.tolist())), self.is_worded)

    def positions(self, node: Node, names: Sequence[float | str]) -> Floats:
        """Return each row's position among some values; NaN if it is missing, or has any other value.

        A site with both Y and N reads them as 1 and 0, while a site with only Y keeps the letter. So a letter may have
        to match a number, in either direction. ``key_among("y", keys)`` gives ``"1"`` if the keys have only that::

            the file has            names       matches
            yes/no, Y/N or T/F      any pair    both: the column was read as 1/0, and `is_worded`
            1/0                     yes, no     both: these words have the keys 1 and 0
            1/0                     Y, N        both
            1/0                     T, F        none: these letters may mean something else
            1/0                     Y, 2        none: beside 2, the 1 is a code
            only Y, or only F       yes, no     Y is yes, and F is no
            F/M                     yes, no     none: F is female
            Y and 1                 yes, no     only the 1: the file tells the two apart
        """
        category = self.as_category(node)
        local_keys = set(category.levels)
        wanted = {value_key(name): position for position, name in enumerate(names)}
        position_of_key = wanted | self._wanted_letters(wanted, local_keys)
        answers = self._answers_for_local_letters(set(wanted), local_keys)
        by_level = []
        for level in category.levels:
            key = level if level in position_of_key else key_among(level, answers)
            by_level.append(position_of_key.get(key, np.nan))
        return category.mapped(by_level)

    def _wanted_letters(self, wanted: dict[str, int], local_keys: set[str]) -> dict[str, int]:
        """Return the positions of wanted letters by this site's keys: Y and N give ``{"1": 0, "0": 1}``.

        If other numbers are wanted too, as in Y, 2 and 3, a site's 1 counts as Y only if its file has a word for it.
        """
        has_codes = any(map(is_number, wanted.keys() - {NO, YES}))
        positions = {}
        for key, position in wanted.items():
            is_yes_or_no = key in ("y", "n") and not has_codes
            if self.is_worded or is_yes_or_no:
                positions[key_among(key, local_keys)] = position
        return positions

    def _answers_for_local_letters(self, wanted: set[str], local_keys: set[str]) -> set[str]:
        """Return the wanted keys that a letter of this site may mean, since other sites read it as 1 or 0."""
        if local_keys >= {"f", "m"}:  # F is female here, not false
            return set()
        if self.is_worded:
            return wanted
        return wanted - local_keys  # if this site's file has both Y and 1, they are different values
