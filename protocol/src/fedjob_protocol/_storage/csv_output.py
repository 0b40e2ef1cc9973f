"""Write CSV for people, who may open it in a spreadsheet. Its texts may come from another organisation."""

import csv
import re
from collections.abc import Iterable
from typing import IO, Final

_FORMULA: Final = re.compile(r"""(^|[;\t\r\n])(?=[\s"]*[-=+@\uff0b\uff0d\uff1d\uff20])""")
"""The start of a formula: one of ``-=+@``, or its full-width form, at the start of a cell.

It also counts after a semicolon, a tab or a line break, since a spreadsheet may divide the cell there.
"""
_NEGATIVE_NUMBER: Final = re.compile(r"-([0-9]+(\.[0-9]*)?|\.[0-9]+)([eE][-+]?[0-9]+)?")


def write_rows(rows: Iterable[Iterable[str | float]], stream: IO[str], *, quotes_text: bool = False) -> None:
    """Write rows, with an apostrophe before each text that a spreadsheet would run as a formula.

    Args:
        rows: All lines, including the header.
        stream: The destination.
        quotes_text: Put quotes around each text. Otherwise a spreadsheet reads a text such as the class ``-1`` as a
            number, so it needs no apostrophe.
    """
    quoting: Final = csv.QUOTE_NONNUMERIC if quotes_text else csv.QUOTE_MINIMAL
    writer = csv.writer(stream, quoting=quoting, lineterminator="\n")
    for row in rows:
        writer.writerow(_escaped(cell, quotes_text=quotes_text) for cell in row)


def _escaped(cell: str | float, *, quotes_text: bool) -> str | float:
    if not isinstance(cell, str):
        return cell
    if not quotes_text and _NEGATIVE_NUMBER.fullmatch(cell):
        return cell
    return _FORMULA.sub(r"\1'", cell)
