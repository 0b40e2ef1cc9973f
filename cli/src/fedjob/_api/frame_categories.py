"""Warn of the categorical columns of data frames that R or statsmodels would code differently.

A frame is read like a file: its words are sorted, and its numbers count as numbers. Only the formula can state more.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Any, Final

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.columns import in_order
from fedjob_protocol._tables.keys import is_number, value_key

_DOT: Final = re.compile(r"(?<![\w.])\.(?![\w.])")
"""The term of a formula that stands for all other columns."""


def category_warnings(tables: Any, formula: str | None) -> list[str]:
    """Return one warning for each such column that the formula uses without stating its levels."""
    if formula is None or not isinstance(tables, Mapping):
        return []
    frames = [table for table in tables.values() if hasattr(table, "dtypes")]
    warnings: dict[str, str] = {}
    for frame in frames:
        for name, kind in zip(frame.columns, frame.dtypes, strict=True):
            has_levels = hasattr(getattr(kind, "categories", None), "to_list")
            if has_levels and (warning := _warning(str(name), kind.categories.to_list(), formula)):
                warnings.setdefault(name, warning)
    return list(warnings.values())


def _warning(name: str, levels: Sequence[object], formula: str) -> str | None:
    word = rf"(?<![\w.])`?{re.escape(name)}`?(?![\w.])"

    def formula_has(pattern: str) -> bool:
        return re.search(pattern, formula, re.IGNORECASE) is not None

    is_used = formula_has(word) or _DOT.search(formula)
    has_stated_levels = formula_has(rf"(factor|ordered|relevel)\(\s*{word}\)?\s*,")
    if not is_used or has_stated_levels:
        return None
    subject = f"the categories of column {name!r}"
    keys = tuple(value_key(str(level)) for level in levels)
    is_outcome = formula_has(rf"{word}.*~")
    is_sorted = keys == in_order(keys)
    gets_slope = all(map(is_number, keys)) and not formula_has(rf"(factor|ordered|strata|cluster)\(\s*{word}")
    if gets_slope and not is_outcome and levels != [0, 1]:
        return f"{subject} are read as numbers; for an effect of each, write factor({name})"
    if is_sorted:
        return None
    if is_outcome and len(levels) == 2:
        return f"{subject} are sorted; check the event in the report's title, and set it with positive="
    if is_outcome:
        listed = shortened([f'"{level}"' for level in levels], 12)
        return f"{subject} are sorted; to keep their order, write ordered({name}, levels = c({listed}))"
    return f'{subject} are sorted; to keep the first as the reference, write relevel({name}, ref = "{levels[0]}")'
