"""The values of a column or an expression at one site."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, Literal, Self

import numpy as np

from fedjob_protocol._formula.tree import FormulaError, Node
from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._tables.keys import is_number, key_among, value_key
from fedjob_protocol._tables.summary import NO, YES


@dataclass(frozen=True, slots=True)
class Values:
    """One value for each row, or a single one for a literal."""

    data: Floats
    """NaN is a gap. A category has positions in `levels`, and a date has days since 1970."""
    kind: Literal["Number", "Logical", "Category", "Date"] = "Number"
    levels: tuple[str, ...] = ()
    """Keys."""
    is_worded: bool = False
    """True for 1 and 0 that the file has as yes and no. To R, such a column is a factor."""

    def of(self, rows: Any) -> Self:
        """Return the values of some rows."""
        return replace(self, data=self.data[rows])

    def mapped(self, by_level: Sequence[float]) -> Floats:
        """Return a number for each row of a category, given one for each level."""
        return np.asarray(np.array([*by_level, np.nan])[np.nan_to_num(self.data, nan=-1).astype(np.intp)])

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
        is_gap = np.isnan(self.numbers(node))
        numbers = np.unique(self.data[~is_gap])
        codes = np.where(is_gap, np.nan, np.searchsorted(numbers, self.data))
        return Values(codes, "Category", tuple(map(value_key, numbers.tolist())), self.is_worded)

    def positions(self, node: Node, names: Sequence[float | str]) -> Floats:
        """Return each row's position among some values; NaN for a gap, and for any other value."""
        category = self.as_category(node)
        own, places = set(category.levels), {value_key(name): at for at, name in enumerate(names)}
        # A letter may be an answer that another site has read as 1 or 0, but also a code beside them, or F for female.
        has_codes = any(map(is_number, places.keys() - {NO, YES}))
        letters = {key for key in places if self.is_worded or (key in ("y", "n") and not has_codes)}
        answers = set() if own >= {"f", "m"} else places.keys() - (() if self.is_worded else own)
        places |= {key_among(key, own): at for key, at in places.items() if key in letters}
        meant = (level if level in places else key_among(level, answers) for level in category.levels)
        return category.mapped([places.get(key, np.nan) for key in meant])
