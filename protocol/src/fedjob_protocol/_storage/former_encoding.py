"""Find the encoding that releases up to 0.5 guessed for a table, so that a migration can write it down."""

import gzip
import re
import zlib
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from fedjob_protocol._storage.object_urls import TEST_PATHS
from fedjob_protocol._storage.text import UTF8, EncodingError, decode_text, marked_encoding

_START_BYTES: Final = 4096
_CONTROL: Final = re.compile(r"[\x00\x02-\x08]")
"""Characters of a file that is no text, such as a workbook."""


def former_encoding(home: Path, path: str | None, parameters: Mapping[str, Any]) -> str | None:
    """Return the ``encoding`` that reads a data set as before; ``None`` if it needs none, or none fits both files.

    Args:
        home: The start of relative paths.
        path: The data set's file. Only a local one is read.
        parameters: Its parameters, which may name an encoding and a file with held-out rows.
    """
    if parameters.get("encoding") is not None:
        return None
    paths = [path, *map(parameters.get, TEST_PATHS)]
    needed = {_guess(_content(home / file)) for file in paths if isinstance(file, str)} - {None}
    if needed <= {"ascii", "cp1252"}:  # cp1252 reads a file in ASCII alike
        needed.discard("ascii")
    return needed.pop() if len(needed) == 1 and needed != {UTF8} else None


def _content(file: Path) -> bytes:
    """Return the bytes of a text file without a byte order mark; none for any other file."""
    if not file.is_file():
        return b""
    try:
        with file.open("rb") as stored:
            stream = gzip.GzipFile(fileobj=stored) if stored.peek(2).startswith(b"\x1f\x8b") else stored
            start = stream.read(_START_BYTES)
            text = decode_text(start, _utf16_of(start), is_strict=False)
            return b"" if marked_encoding(start) or _CONTROL.search(text) else start + stream.read()
    except (OSError, EOFError, zlib.error):  # its reader reports that
        return b""


def _guess(content: bytes) -> str | None:
    if not content:
        return None
    if utf16 := _utf16_of(content[:_START_BYTES]):
        return utf16
    if content.isascii():
        return "ascii"
    try:
        decode_text(content)
    except EncodingError:
        is_mixed = re.search(rb"\xc3[\x80-\xbf]", content)  # a letter such as é in UTF-8; such a file was refused
        return UTF8 if is_mixed else "cp1252"
    return UTF8


def _utf16_of(start: bytes) -> str | None:
    """Return the kind of UTF-16 if zero bytes alternate with others."""
    surplus = start[::2].count(0) - start[1::2].count(0)
    if abs(surplus) <= len(start) / 4:
        return None
    return "utf-16-be" if surplus > 0 else "utf-16-le"
