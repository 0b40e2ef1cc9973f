"""Find the encoding of a text file, and convert it to UTF-8, for the readers of CSV and JSONL.

A byte-order mark decides first, and then ``data.parameters.encoding``. Without either, the guess is UTF-16 if zero
bytes alternate with others, UTF-8 if that decodes, and otherwise Windows-1252.
"""

import codecs
import re
from typing import Final

from fedjob_client.errors import DataError

_BYTE_ORDER_MARKS: Final = (
    (codecs.BOM_UTF32_LE, "UTF-32"),
    (codecs.BOM_UTF32_BE, "UTF-32"),
    (codecs.BOM_UTF16_LE, "UTF-16"),
    (codecs.BOM_UTF16_BE, "UTF-16"),
    (codecs.BOM_UTF8, "UTF-8"),
)
_SAMPLE_BYTES: Final = 4096
_CONTROL: Final = re.compile(rb"[\x00\x02-\x08]")
"""Control characters, which show that a file is binary."""
_UTF8_ACCENT: Final = re.compile(rb"\xc3[\x80-\xbf]")
"""A letter such as é in UTF-8."""
NO_TABLE: Final = "is not a table that can be read; save it as CSV, xlsx or parquet, without a password"


def as_utf8(content: bytes, encoding: str | None, notes: list[str]) -> bytes:
    """Return a text in UTF-8 without a byte-order mark; raise `DataError`."""
    encoding = next((name for mark, name in _BYTE_ORDER_MARKS if content.startswith(mark)), encoding)
    if encoding is None:
        encoding = _guess(content)
        if encoding != "UTF-8":
            notes.append(f"the encoding is taken to be {encoding} (data.parameters.encoding)")
    if encoding != "UTF-8" or not content.isascii():
        try:
            content = content.decode(encoding).replace("\ufeff", "").encode()
        except UnicodeDecodeError as error:
            line = content.count(b"\n", 0, error.start) + 1
            raise DataError(
                f"line {line} is not in {encoding}; save the file as UTF-8, or set data.parameters.encoding"
            ) from None
        except (LookupError, ValueError):
            raise DataError(f"data.parameters.encoding: {encoding!r} is not known; try utf-8 or cp1250") from None
    return content.removesuffix(b"\x1a")  # the end of a file under DOS


def _guess(content: bytes) -> str:
    start = content[:_SAMPLE_BYTES]
    even_zeros = start[::2].count(0)
    odd_zeros = start[1::2].count(0)
    if abs(even_zeros - odd_zeros) > len(start) / 4:
        return "UTF-16-BE" if even_zeros > odd_zeros else "UTF-16-LE"
    if _CONTROL.search(start):
        raise DataError(NO_TABLE)
    try:
        if not content.isascii():
            content.decode()  # only to see whether it fails
    except UnicodeDecodeError:
        # A file that mixes both encodings would spell one value in two ways. As UTF-8, it fails with a line number.
        return "UTF-8" if _UTF8_ACCENT.search(content) else "Windows-1252"
    return "UTF-8"
