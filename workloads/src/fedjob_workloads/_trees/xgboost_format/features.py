"""Match the inputs of a forest to the features of an XGBoost model, so that it takes a table as pandas reads it.

The forest knows columns and categories by keys, in its own order. XGBoost takes the columns in the order and spelling
of the file, and knows a category by its code: its position among the sorted values. If the forest has the levels
``("south", "north")`` and the file says South and North, their codes are ``(1, 0)``.
"""

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from fedjob_protocol._tables.preparation import Preparation

_FORBIDDEN_IN_NAMES: Final = str.maketrans({"[": "(", "]": ")", "<": "_"})
_WHOLE_NUMBER: Final = re.compile(r"0|-?[1-9][0-9]{0,17}")


@dataclass(frozen=True, slots=True, kw_only=True)
class FileColumn:
    """A column as the sites' files have it. The checkpoint has only its key."""

    key: str
    name: str
    spellings: Mapping[str, str] = field(default_factory=dict)
    """The spelling of each category, by its key."""
    is_yes_or_no: bool = False
    is_empty: bool = False
    """True if it has no values. It stays a feature, since nobody would think of removing it from a table."""


class XgboostFeature(NamedTuple):
    """A column as XGBoost sees it."""

    column: FileColumn
    name: str
    """The column's name without the characters that XGBoost forbids."""
    position: int
    categories: tuple[Any, ...] | None
    """The values in the order of their codes; ``None`` for numbers."""
    codes: tuple[int, ...]
    """The code of each of the forest's levels."""


def features_of(preparation: Preparation, columns: Sequence[FileColumn]) -> dict[str, XgboostFeature]:
    """Return the features by key, in the order of ``columns``. Inputs that these lack come last, named by key."""
    levels = {feature.key: feature.levels or () for feature in preparation.inputs}
    listed = {column.key: column for column in columns if column.key in levels or column.is_empty}
    for key in levels:
        listed.setdefault(key, FileColumn(key=key, name=key))

    taken_names = {column.name for column in listed.values()}
    features = {}
    for position, (key, column) in enumerate(listed.items()):
        name = column.name.translate(_FORBIDDEN_IN_NAMES)
        if name != column.name:
            while name in taken_names:
                name += "_"
            taken_names.add(name)
        values = _pandas_values(levels.get(key, ()), column.spellings)
        code_of = {value: code for code, value in enumerate(sorted(values))}
        codes = tuple(code_of[value] for value in values)
        features[key] = XgboostFeature(column, name, position, categories=tuple(code_of) or None, codes=codes)
    return features


def categories_by_name(features: Sequence[XgboostFeature]) -> dict[str, tuple[Any, ...]]:
    """Return the categories of the features that have some."""
    return {feature.name: feature.categories for feature in features if feature.categories is not None}


def _pandas_values(levels: Sequence[str], spellings: Mapping[str, str]) -> list[Any]:
    """Return the categories as pandas reads them from a file. Where spellings collide, the keys stand in."""
    names = [spellings.get(level, level) for level in levels]
    # Two levels can share a spelling: one site may have read "t" as true, and another as a letter.
    uses = Counter(names)
    names = [name if uses[name] == 1 else level for name, level in zip(names, levels, strict=True)]
    if len(set(names)) < len(names):  # such a key is in turn another level's spelling
        names = list(levels)
    if all(_WHOLE_NUMBER.fullmatch(name) for name in names):
        return [int(name) for name in names]
    return names
