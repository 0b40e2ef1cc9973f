"""Read numbers as people write them: with either decimal mark, groups of thousands, a currency or a percent sign.

The table reader tries this on each column. ``1.234,5`` shows its decimal mark, but ``1,234`` does not. Such a cell
follows the rest of its column, or else of the file; if that leaves it open, the error asks for
``data.parameters.decimal``. A *gap* is a missing value, and a *place* is a column's position.
"""

import re
from contextlib import suppress
from functools import cached_property
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from fedjob_client._datasets.reading.grid import Arrow, Grid, as_numpy, is_text
from fedjob_client._datasets.reading.keys import GAPS, GAPS_AMONG_NUMBERS, folded
from fedjob_client._datasets.reading.options import FileFormat
from fedjob_client.data.dataset import Array

_SAMPLE: Final = 1000
_OTHER: Final = {".": ",", ",": "."}
_SPACERS: Final = " '\u00a0\u2009\u202f\u2019"
_MINUS: Final = "\N{MINUS SIGN}"
_SIGNS: Final = "%$€£¥"
_AMBIGUOUS: Final = r"^[-+]?[1-9]\d{0,2}[.,]\d{3}$"
_NUMBER: Final = {
    mark: rf"^[-+]?((\d+|[1-9]\d{{0,2}}([{other}{_SPACERS}]\d{{3}})+)([{mark}]\d*)?|[{mark}]\d+)([eE][-+]?\d+)?$"
    for mark, other in _OTHER.items()
}
_NUMERAL: Final = rf"^[-+{_MINUS}{_SIGNS}{_SPACERS}.,]*\d[\d.,{_SPACERS}]*([eE][-+]?\d+)?[{_SIGNS}]?$"
_REMEDY: Final = "set data.parameters.decimal to the decimal mark, ',' or '.'"


def are_numerals(texts: Arrow, *, strictly: bool = False) -> Array:
    """Return for each text whether it looks like a number, or ``strictly`` is one with either decimal mark."""
    return _match(pc.utf8_trim_whitespace(texts), "|".join(_NUMBER.values()) if strictly else _NUMERAL)


def _match(texts: Arrow, pattern: str) -> Array:
    return as_numpy(pc.match_substring_regex(texts, pattern).fill_null(False))


def _floats(texts: Arrow) -> Array | None:
    with suppress(pa.ArrowInvalid):
        texts[:20].cast(pa.float64())  # a cast goes on after an error, slowly
        return as_numpy(texts.cast(pa.float64()))
    return None


def _shown_marks(texts: Arrow) -> set[str]:
    """Return the decimal marks without which some texts would be no numbers."""
    point, comma = (_match(texts, _NUMBER[mark]) for mark in ".,")
    return {mark for mark, needs in ((".", point & ~comma), (",", comma & ~point)) if needs.any()}


class Numerals:
    """The numbers of a file. A column that does not show its decimal mark follows the others."""

    def __init__(self, grid: Grid, settings: FileFormat, notes: list[str]) -> None:
        self._grid = grid
        self._decimal = settings.decimal
        self._notes = notes
        missing_values = settings.missing_values
        self._gaps = (
            GAPS | GAPS_AMONG_NUMBERS
            if missing_values is None
            else {fold(str(cell)) for cell in missing_values for fold in (folded, str.lower)}
        )
        self._codes = [float(key) for key in self._gaps if re.fullmatch(r"-?[0-9]+(\.[0-9]+)?", key)]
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
        has_codes = self._codes and not self._grid.facts_of(place).is_converted
        return np.where(np.isin(values, self._codes), np.nan, values) if has_codes else values

    def is_gap(self, text: str) -> bool:
        """Return whether a text among numbers stands for a gap."""
        return not (key := folded(text)) or key in self._gaps

    def note_gaps(self) -> None:
        """Note that cells which are not empty were taken for gaps."""
        if self._guesses_gaps:
            self._notes.append(
                "the usual spellings of a missing value are taken for gaps (data.parameters.missingValues)"
            )

    @cached_property
    def _marks(self) -> set[str]:
        rows = max(1, min(_SAMPLE, 100 * _SAMPLE // len(self._grid.columns)))
        texts = [text.strip() for cells in self._grid.columns if is_text(cells) for text in cells[:rows].to_pylist()]
        return _shown_marks(pa.array(texts, pa.string()))

    def _trusts_points(self, texts: Arrow) -> bool:
        if self._decimal:
            return self._decimal == "."
        is_usual = "," not in self._marks and (bool(self._marks) or not self._grid.suggests_commas)
        return is_usual or "." in _shown_marks(texts[:_SAMPLE])

    def _parse(self, place: int, cells: Arrow) -> Array | None:
        if (values := _floats(cells)) is not None and self._trusts_points(cells):
            return values
        start = cells[:20]
        if not all(
            is_one or self.is_gap(text) or "inf" in text.lower()
            for text, is_one in zip(start.to_pylist(), are_numerals(start), strict=True)
        ):
            return None
        trimmed = pc.utf8_trim_whitespace(cells)
        is_gap = pc.is_in(
            (pc.ascii_lower if self._guesses_gaps else pc.utf8_lower)(trimmed), pa.array(["", *self._gaps])
        )
        texts = pc.if_else(is_gap, None, trimmed)
        values = _floats(texts) if self._trusts_points(texts) else None
        if values is None:
            values = self._parse_local(place, texts)
        if values is not None and pc.max(pc.binary_length(trimmed.filter(is_gap))).as_py():
            self.note_gaps()
        return values

    def _parse_local(self, place: int, texts: Arrow) -> Array | None:
        """Read the notations that pyarrow does not know."""
        mark = self._decimal or "".join(_shown_marks(texts[:_SAMPLE]))
        values = None
        if mark != "." and not pc.any(pc.match_substring(texts, ".")).as_py():
            values = _floats(pc.replace_substring(texts, ",", ".") if mark == "," else texts)
        if values is None:
            filled = as_numpy(texts.is_valid())
            sign = next((sign for sign in _SIGNS if pc.all(pc.match_substring(texts, sign)).as_py()), None)
            texts = pc.replace_substring(texts, _MINUS, "-")
            texts = pc.utf8_trim_whitespace(pc.replace_substring(texts, sign, "")) if sign else texts
            fits = {mark: _match(texts, pattern) | ~filled for mark, pattern in _NUMBER.items()}
            if not (fits["."] | fits[","]).all():
                return None
            mark = self._mark(place, texts, fits)
            texts = pc.replace_substring(pc.replace_substring_regex(texts, f"[{_OTHER[mark]}{_SPACERS}]", ""), ",", ".")
            values = _floats(pc.binary_join_element_wise(texts, "e-2", "") if sign == "%" else texts)
            if sign:
                meaning = "has percentages, which are divided by 100" if sign == "%" else "is read without its currency"
                self._notes.append(f"column {self._grid.name(place)!r} {meaning} (data.parameters.categorical)")
        if mark == "," and not self._decimal:
            self._notes.append("numbers are taken to have decimal commas (data.parameters.decimal)")
        return values

    def _mark(self, place: int, texts: Arrow, fits: dict[str, Array]) -> str:
        mark: str = self._decimal or ("," if fits[","].sum() > fits["."].sum() else ".")
        if not fits[mark].all():
            reason = "data.parameters.decimal says" if self._decimal else "the column's other numbers have"
            problem = f"lacks the decimal mark {mark!r} that {reason}; write all numbers alike"
            raise self._grid.refusal(int(fits[mark].argmin()), place, problem)
        if self._decimal:
            return mark
        doubtful = _match(texts, _AMBIGUOUS)
        is_shown = not fits[_OTHER[mark]].all()
        if not is_shown and doubtful.any() and len(self._marks) == 1:
            (mark,) = self._marks
            is_shown = True
        if is_shown:  # only 1,234.5 or 1,234,567 shows that 1,234 is a thousand and not a slip
            grouped = _match(texts, f"[{_OTHER[mark]}]")
            doubtful = doubtful & grouped & ~(grouped & ~doubtful).any()
        if doubtful.any():
            raise self._grid.refusal(int(doubtful.argmax()), place, f"may have decimals or thousands; {_REMEDY}")
        return mark
