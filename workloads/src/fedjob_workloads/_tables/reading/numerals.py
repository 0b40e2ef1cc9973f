"""Read numbers as people write them: with either decimal mark, groups of thousands, a currency or a percent sign.

The table reader tries this on each column. ``1.234,5`` shows its decimal mark, but ``1,234`` does not. Such a cell
follows the rest of its column, or else of the file; if that leaves it open, the error asks for
``data.parameters.decimal``.
"""

import re
from contextlib import suppress
from functools import cached_property
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from fedjob_client.data.dataset import Array
from fedjob_protocol._tables.keys import GAPS, folded
from fedjob_workloads._tables.reading.grid import Arrow, Grid, as_numpy, is_text
from fedjob_workloads._tables.reading.options import GAPS_AMONG_NUMBERS, FileFormat

_SAMPLE: Final = 1000
_OTHER_MARK: Final = {".": ",", ",": "."}
_SPACERS: Final = " '\u00a0\u2009\u202f\u2019"
"""Blanks and apostrophes, which may separate thousands."""
_MINUS: Final = "\N{MINUS SIGN}"
_UNIT_SIGNS: Final = "%$€£¥"
_AMBIGUOUS: Final = r"^[-+]?[1-9]\d{0,2}[.,]\d{3}$"
_NUMBER: Final = {
    mark: rf"^[-+]?((\d+|[1-9]\d{{0,2}}([{other}{_SPACERS}]\d{{3}})+)([{mark}]\d*)?|[{mark}]\d+)([eE][-+]?\d+)?$"
    for mark, other in _OTHER_MARK.items()
}
"""By decimal mark: the pattern of a well-formed number."""
_NUMERAL: Final = rf"^[-+{_MINUS}{_UNIT_SIGNS}{_SPACERS}.,]*\d[\d.,{_SPACERS}]*([eE][-+]?\d+)?[{_UNIT_SIGNS}]?$"
"""Anything that resembles a number, even ``1.2.3``."""
_REMEDY: Final = "set data.parameters.decimal to the decimal mark, ',' or '.'"


def are_numerals(texts: Arrow, *, strictly: bool = False) -> Array:
    """Return for each text whether it looks like a number, or ``strictly`` is one with either decimal mark."""
    return _match(pc.utf8_trim_whitespace(texts), "|".join(_NUMBER.values()) if strictly else _NUMERAL)


def _match(texts: Arrow, pattern: str) -> Array:
    return as_numpy(pc.match_substring_regex(texts, pattern).fill_null(False))


def _floats(texts: Arrow) -> Array | None:
    """Return the numbers if pyarrow can read all texts as they are."""
    with suppress(pa.ArrowInvalid):
        texts[:20].cast(pa.float64())  # fail early: a cast of all cells would go on slowly after its first error
        return as_numpy(texts.cast(pa.float64()))
    return None


def _shown_marks(texts: Arrow) -> set[str]:
    """Return the decimal marks without which some texts would be no numbers."""
    fits = {mark: _match(texts, pattern) for mark, pattern in _NUMBER.items()}
    return {mark for mark, other in _OTHER_MARK.items() if (fits[mark] & ~fits[other]).any()}


class Numerals:
    """The numbers of a file. A column that does not show its decimal mark follows the others."""

    def __init__(self, grid: Grid, settings: FileFormat, notes: list[str]) -> None:
        self._grid = grid
        self._decimal = settings.decimal
        self._notes = notes
        missing_values = settings.missing_values
        if missing_values is None:
            self._gaps = GAPS | GAPS_AMONG_NUMBERS
        else:  # `is_gap` looks up folded texts, and `_parse` texts in lower case
            declared = [str(cell) for cell in missing_values]
            self._gaps = frozenset([*map(folded, declared), *map(str.lower, declared)])
        self._gap_numbers = [float(key) for key in self._gaps if re.fullmatch(r"-?[0-9]+(\.[0-9]+)?", key)]
        self._guesses_gaps = missing_values is None

    def read(self, place: int) -> Array | None:
        """Return a column with NaN for gaps, or ``None`` if it has words; raise `DataError` if it is ambiguous."""
        cells = self._grid.columns[place]
        values = self._parse(place, cells) if is_text(cells) else as_numpy(cells).astype(np.float64, copy=False)
        if values is None:
            return None
        if (infinite := np.isinf(values)).any():
            if "inf" not in self._gaps:
                raise self._grid.refusal(int(infinite.argmax()), place, "is not finite; correct or empty the cell")
            values = np.where(infinite, np.nan, values)
        is_computed = self._grid.facts_of(place).is_converted  # then a value may equal a gap such as 999 by chance
        if is_computed or not self._gap_numbers:
            return values
        return np.where(np.isin(values, self._gap_numbers), np.nan, values)

    def is_gap(self, text: str) -> bool:
        """Return whether a text among numbers stands for a gap."""
        key = folded(text)
        return not key or key in self._gaps

    def note_gaps(self) -> None:
        """Note that cells which are not empty were taken for gaps."""
        if self._guesses_gaps:
            self._notes.append(
                "the usual spellings of a missing value are read as missing (data.parameters.missingValues)"
            )

    @cached_property
    def _marks_in_file(self) -> set[str]:
        """The decimal marks that the first rows show, in any column."""
        rows = max(1, min(_SAMPLE, 100 * _SAMPLE // len(self._grid.columns)))
        texts = [text.strip() for cells in self._grid.columns if is_text(cells) for text in cells[:rows].to_pylist()]
        return _shown_marks(pa.array(texts, pa.string()))

    def _trusts_points(self, texts: Arrow) -> bool:
        """Return whether a point in a column is its decimal mark, so that 1.234 is not a thousand."""
        if self._decimal:
            return self._decimal == "."
        file_has_commas = "," in self._marks_in_file if self._marks_in_file else self._grid.suggests_commas
        return not file_has_commas or "." in _shown_marks(texts[:_SAMPLE])

    def _parse(self, place: int, cells: Arrow) -> Array | None:
        if (values := _floats(cells)) is not None and self._trusts_points(cells):
            return values
        first_cells = cells[:20]  # they rule out most columns of words cheaply
        for text, is_numeral in zip(first_cells.to_pylist(), are_numerals(first_cells), strict=True):
            if not (is_numeral or self.is_gap(text) or "inf" in text.lower()):
                return None
        trimmed = pc.utf8_trim_whitespace(cells)
        lower = pc.ascii_lower if self._guesses_gaps else pc.utf8_lower  # the usual gaps have only ASCII letters
        is_gap = pc.is_in(lower(trimmed), pa.array(["", *self._gaps]))
        texts = pc.if_else(is_gap, None, trimmed)
        values = _floats(texts) if self._trusts_points(texts) else None
        if values is None:
            values = self._parse_local(place, texts)
        if values is None:
            return None
        longest_gap = pc.max(pc.binary_length(trimmed.filter(is_gap))).as_py()
        if longest_gap:
            self.note_gaps()
        return values

    def _parse_local(self, place: int, texts: Arrow) -> Array | None:
        """Read the notations that pyarrow does not know."""
        mark = self._decimal or "".join(_shown_marks(texts[:_SAMPLE]))  # may be empty, or have both marks
        values = None
        if mark != "." and not pc.any(pc.match_substring(texts, ".")).as_py():  # the fast way, for numbers like 1,5
            values = _floats(pc.replace_substring(texts, ",", ".") if mark == "," else texts)
        if values is None:
            filled = as_numpy(texts.is_valid())
            sign = next((sign for sign in _UNIT_SIGNS if pc.all(pc.match_substring(texts, sign)).as_py()), None)
            texts = pc.replace_substring(texts, _MINUS, "-")
            texts = pc.utf8_trim_whitespace(pc.replace_substring(texts, sign, "")) if sign else texts
            fits = {mark: _match(texts, pattern) | ~filled for mark, pattern in _NUMBER.items()}
            if not (fits["."] | fits[","]).all():
                return None
            mark = self._mark(place, texts, fits)
            texts = pc.replace_substring_regex(texts, f"[{_OTHER_MARK[mark]}{_SPACERS}]", "")
            texts = pc.replace_substring(texts, ",", ".")
            if sign == "%":  # 57e-2 is read exactly as 0.57 is, while a division would round again
                texts = pc.binary_join_element_wise(texts, "e-2", "")
            values = _floats(texts)
            if sign:
                meaning = "has percentages, which are divided by 100" if sign == "%" else "is read without its currency"
                self._notes.append(f"column {self._grid.name(place)!r} {meaning} (data.parameters.categorical)")
        if mark == "," and not self._decimal:
            self._notes.append("numbers are taken to have decimal commas (data.parameters.decimal)")
        return values

    def _mark(self, place: int, texts: Arrow, fits: dict[str, Array]) -> str:
        """Return a column's decimal mark; raise `DataError`. ``fits`` says, by mark, which cells are numbers."""
        likelier_mark = "," if fits[","].sum() > fits["."].sum() else "."
        mark: str = self._decimal or likelier_mark
        if not fits[mark].all():
            reason = "data.parameters.decimal says" if self._decimal else "the column's other numbers have"
            problem = f"lacks the decimal mark {mark!r} that {reason}; write all numbers alike"
            raise self._grid.refusal(int(fits[mark].argmin()), place, problem)
        if self._decimal:
            return mark
        ambiguous = _match(texts, _AMBIGUOUS)
        is_shown = not fits[_OTHER_MARK[mark]].all()
        if not is_shown and ambiguous.any() and len(self._marks_in_file) == 1:
            (mark,) = self._marks_in_file
            is_shown = True
        if is_shown:
            # Among decimal points, 1,234 may still be a typing error. Only a cell such as 1,234.5 or 1,234,567 shows
            # that the column groups thousands.
            has_other_mark = _match(texts, f"[{_OTHER_MARK[mark]}]")
            groups_thousands = (has_other_mark & ~ambiguous).any()
            if groups_thousands:
                return mark
            ambiguous = ambiguous & has_other_mark
        if ambiguous.any():
            raise self._grid.refusal(int(ambiguous.argmax()), place, f"may have decimals or thousands; {_REMEDY}")
        return mark
