"""Remove the metadata for which Pillow refuses a PNG whose pixels are whole.

Tools that anonymise images sometimes overwrite a name without updating the checksum of its chunk. The image reader
tries this repair, in memory, after Pillow has failed to open a PNG.
"""

import zlib
from typing import Final

SIGNATURE: Final = b"\x89PNG\r\n\x1a\n"
_METADATA: Final = (b"tEXt", b"zTXt", b"iTXt", b"eXIf", b"tIME", b"iCCP")
_FRAME_BYTES: Final = 12
"""The bytes of a chunk besides its data: length and type before them, and a checksum after them, with 4 each."""


def without_damaged_metadata(content: bytes) -> bytes:
    """Return a PNG without the metadata whose checksum is wrong, as after a name was overwritten in place."""
    kept = [SIGNATURE]
    start = len(SIGNATURE)
    # A chunk's type has only letters. With IDAT the pixels begin, and Pillow checks no later chunk.
    while (kind := content[start + 4 : start + 8]).isalpha() and kind != b"IDAT":
        data_length = int.from_bytes(content[start : start + 4])
        end = start + data_length + _FRAME_BYTES
        chunk = content[start:end]
        stored_checksum = int.from_bytes(chunk[-4:])
        is_damaged_metadata = kind in _METADATA and zlib.crc32(chunk[4:-4]) != stored_checksum
        if not is_damaged_metadata:
            kept.append(chunk)
        start = end
    return b"".join([*kept, content[start:]])
