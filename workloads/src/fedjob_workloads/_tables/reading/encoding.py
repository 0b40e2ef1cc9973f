"""Convert a table or JSONL to UTF-8, by its byte order mark or ``data.parameters.encoding``."""

import re
from typing import Final

from fedjob_client.errors import DataError
from fedjob_protocol._storage.text import EncodingError, decode_text, marked_encoding

NO_TABLE: Final = "is not a table that can be read; save it as CSV, xlsx or parquet, without a password"
NAME_ENCODING: Final = (
    "save the file as UTF-8, or set data.parameters.encoding with a line such as `encoding: cp1252` (Western Europe) "
    "or `encoding: cp1250` (Central Europe); init, join, offer and predict take --encoding"
)
_START_BYTES: Final = 4096
_CONTROL: Final = re.compile(rb"[\x00\x02-\x08]")
"""Control characters, which show that a file is binary."""


def as_utf8(content: bytes, encoding: str | None) -> bytes:
    """Return a text in UTF-8 without a byte order mark; raise `DataError`, which quotes no cell."""
    is_plain = not encoding and not marked_encoding(content)
    if is_plain and (control := _CONTROL.search(content[:_START_BYTES])):
        line = content.count(b"\n", 0, control.start()) + 1
        raise DataError(
            f"{NO_TABLE}; if it is text, remove the control character in line {line}, or for UTF-16 without a byte "
            "order mark set data.parameters.encoding to utf-16-le"
        )
    if not (is_plain and content.isascii()):  # most large files need no copy
        content = converted(content, encoding)
    return content.removesuffix(b"\x1a")  # the end of a file under DOS


def converted(content: bytes, encoding: str | None, *, is_strict: bool = True) -> bytes:
    """Return `decode_text` in UTF-8, also without the marks of files that were joined; raise `DataError`."""
    try:
        return decode_text(content, encoding, is_strict=is_strict).replace("\ufeff", "").encode(errors="replace")
    except EncodingError as error:
        raise DataError(str(error) if marked_encoding(content) else f"{error.problem}; {NAME_ENCODING}") from None
