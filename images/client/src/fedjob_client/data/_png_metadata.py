"""Remove the metadata for which Pillow refuses a PNG whose pixels are whole.

Tools that anonymise images sometimes overwrite a name without updating the checksum of its chunk. The image reader
tries this repair, in memory, after Pillow has failed to open a PNG.
"""

import zlib
from typing import Final

SIGNATURE: Final = b"\x89PNG\r\n\x1a\n"
_METADATA: Final = (b"tEXt", b"zTXt", b"iTXt", b"eXIf", b"tIME", b"iCCP")
_FRAME_BYTES: Final = 12
"""Length, type and checksum of a chunk."""


def without_damaged_metadata(content: bytes) -> bytes:
    """Return a PNG without the metadata whose checksum is wrong, as after a name was overwritten in place."""
    kept = [SIGNATURE]
    start = len(SIGNATURE)
    while (kind := content[start + 4 : start + 8]).isalpha() and kind != b"IDAT":  # Pillow checks no later chunk
        end = start + int.from_bytes(content[start : start + 4]) + _FRAME_BYTES
        chunk = content[start:end]
        if kind not in _METADATA or zlib.crc32(chunk[4:-4]) == int.from_bytes(chunk[-4:]):
            kept.append(chunk)
        start = end
    return b"".join([*kept, content[start:]])
