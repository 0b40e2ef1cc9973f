"""Keep a database's text codes apart if they spell the same number, as the diagnoses ``250.1`` and ``250.10`` do.

Every comparison of values takes those for one. So the cells of such a column are put in quotes, as SQL writes texts.
"""

import re
from collections.abc import Collection
from typing import Final

import pyarrow as pa

from fedjob_client._datasets.reading.grid import Arrow, Grid, distinct, is_text
from fedjob_client._datasets.reading.keys import value_key

_CODE: Final = re.compile(r"[0-9]+(\.[0-9]*)?")


def has_lookalike_codes(grid: Grid, place: int) -> bool:
    """Return whether two different texts of a database's column are the same number."""
    cells = grid.columns[place]
    if not grid.facts_of(place).is_declared_text or not is_text(cells):
        return False
    texts, _ = distinct(cells)
    codes = set(filter(_CODE.fullmatch, map(str.strip, texts.to_pylist())))
    return len(set(map(value_key, codes))) < len(codes)


def quoted_codes(cells: Arrow, kept: Collection[str]) -> Arrow:
    """Put each cell that looks like a number in single quotes, unless it is ``kept``. Codes such as ``V10`` stay."""
    texts, positions = distinct(cells)
    quoted = []
    for text in map(str.strip, texts.to_pylist()):
        is_code = _CODE.fullmatch(text) and text not in kept
        quoted.append(f"'{text}'" if is_code else text)
    return pa.array(quoted, pa.string()).take(positions)
