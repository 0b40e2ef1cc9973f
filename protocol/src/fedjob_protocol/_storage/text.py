"""Turn the bytes of a user's file into text: tables, manifests, policies, requirements and all others.

A byte order mark decides. Without one, the file is in UTF-8, or in the encoding that its owner has named. Nothing is
guessed, since the same bytes are valid in many code pages: ``Plzeň`` in cp1250 is ``Plzeò`` in cp1252.
"""

import codecs
from typing import Final

UTF8: Final = "UTF-8"
_MARKS: Final = {
    codecs.BOM_UTF32_LE: "UTF-32",  # it begins with the mark of UTF-16
    codecs.BOM_UTF32_BE: "UTF-32",
    codecs.BOM_UTF16_LE: "UTF-16",
    codecs.BOM_UTF16_BE: "UTF-16",
    codecs.BOM_UTF8: UTF8,
}


class EncodingError(ValueError):
    """A file is no text in its encoding. The message follows the file's name, and quotes none of its content."""

    def __init__(self, problem: str, remedy: str = "save the file as UTF-8") -> None:
        super().__init__(f"{problem}; {remedy}")
        self.problem = problem


def marked_encoding(content: bytes) -> str | None:
    """Return the encoding that the byte order mark of a file states, if it has one."""
    return next((name for mark, name in _MARKS.items() if content.startswith(mark)), None)


def decode_text(content: bytes, encoding: str | None = None, *, is_strict: bool = True) -> str:
    """Return the text of a file without its byte order mark.

    Args:
        content: The file, or its beginning.
        encoding: The encoding of a file without a mark, by default UTF-8.
        is_strict: If false, bytes that are no text become U+FFFD, as for a look at the beginning of a file.

    Raises:
        EncodingError: Some bytes are no text, or there is no such encoding.
    """
    encoding = marked_encoding(content) or encoding or UTF8
    try:
        text = content.decode(encoding, "strict" if is_strict else "replace")
    except UnicodeDecodeError as error:
        before = content[: error.start].decode(encoding, "replace")
        line = 1 + max(before.count("\n"), before.count("\r"))
        raise EncodingError(f"line {line} is not in {encoding}") from None
    except (LookupError, ValueError):
        raise EncodingError(f"the encoding {encoding!r} is not known", "try utf-8, cp1252 or cp1250") from None
    if is_strict and "\0" in text[:4]:  # UTF-16 without its mark can be valid UTF-8
        raise EncodingError(f"line 1 is not in {encoding}")
    return text.removeprefix("\ufeff")
