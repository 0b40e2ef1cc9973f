"""Read a picture, for training and predictions alike. No error names the file: a patient may be in its name."""

import io
import os
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Final

import numpy as np

from fedjob_client.data.images import ImagesParameters
from fedjob_client.errors import DataError

if TYPE_CHECKING:
    from PIL.Image import Image

MAX_PIXELS: Final = ImagesParameters().max_pixels
_FORMATS: Final = ("JPEG", "PNG", "TIFF", "BMP", "GIF", "WEBP", "PPM", "JPEG2000", "AVIF")
"""Pillow knows more, but starts other programs for some."""
SUFFIXES: Final = frozenset(
    {".jpg", ".jpeg", ".jpe", ".jfif", ".png", ".tif", ".tiff", ".bmp", ".gif", ".webp", ".jp2", ".avif"}
    | {".ppm", ".pgm", ".pbm", ".pnm"}
)
_WHITE: Final = {"I": 65535, "F": 1}
"""By the first letter of a mode with more than 8 bits."""
_ALWAYS_CONVERTED: Final = ("L", "RGB", "RGBA")
"""Modes whose conversion cannot fail, so that a check can leave it out."""


class UnreadablePictureError(DataError):
    """A file is missing, damaged, or no picture."""


class TooManyPixelsError(DataError):
    """A picture is beyond the limit."""


def read_picture(source: Path | bytes, *, max_pixels: int = MAX_PIXELS) -> "Image":
    """Return the first picture of a file, upright and in RGB, on white where it is transparent.

    Raises:
        DataError: It cannot be read, or has too many pixels, which is seen before it is decoded. The message goes on
            from the file's name, as in "is cut off".
    """
    with _opened(source, max_pixels) as picture:
        return _plain(picture)


def check_picture(source: Path, max_pixels: int) -> int | None:
    """Raise what `read_picture` would, at a lower cost. Of a picture with 16 bits, return the lightest result."""
    with _opened(source, max_pixels) as picture:
        picture.draft(None, (1, 1))  # a JPEG is still read to its end
        if picture.mode in _ALWAYS_CONVERTED and "transparency" not in picture.info:
            picture.load()
            _turn(picture)
            return None
        plain = _plain(picture)
        return int(np.asarray(plain).max()) if picture.mode[0] == "I" else None


@cache
def _formats() -> tuple[str, ...]:
    try:
        from PIL import Image  # noqa: PLC0415 - optional
    except ImportError:
        raise DataError("pictures need Pillow; install it with the extra [images], or: pip install pillow") from None
    Image.init()
    return tuple(name for name in _FORMATS if name in Image.OPEN)


@contextmanager
def _opened(source: Path | bytes, max_pixels: int) -> Iterator["Image"]:
    formats = _formats()
    from PIL import Image, UnidentifiedImageError  # noqa: PLC0415

    limit = f"the limit is {max_pixels:,}; make it smaller, or raise data.parameters.maxPixels"
    if isinstance(source, Path) and not os.path.isfile(source):  # noqa: PTH113 - it never raises; a pipe would block
        raise UnreadablePictureError("is missing, or no file")
    try:
        with Image.open(source if isinstance(source, Path) else io.BytesIO(source), formats=formats) as picture:
            if (pixels := picture.width * picture.height) <= max_pixels:
                yield picture
                return
    except (DataError, MemoryError):
        raise
    except (Image.DecompressionBombError, Image.DecompressionBombWarning):
        raise TooManyPixelsError(f"has more than {Image.MAX_IMAGE_PIXELS:,} pixels, {limit}") from None
    except UnidentifiedImageError:
        raise UnreadablePictureError(f"is no picture in one of the formats {', '.join(formats)}") from None
    except Exception as error:  # noqa: BLE001 - the decoders raise many kinds for a damaged file
        cause = error.strerror if isinstance(error, OSError) else None
        raise UnreadablePictureError(f"cannot be read: {cause}" if cause else "is damaged or cut off") from None
    raise TooManyPixelsError(f"has {pixels:,} pixels, {limit}")


def _plain(picture: "Image") -> "Image":
    from PIL import Image  # noqa: PLC0415

    picture.load()
    turn = _turn(picture)
    if picture.mode[0] in _WHITE:
        picture = _in_8_bits(picture)
    if picture.has_transparency_data:
        picture = Image.alpha_composite(Image.new("RGBA", picture.size, "white"), picture.convert("RGBA"))
    plain = picture.convert("RGB")
    plain.info = {}  # else a processor would turn it a second time
    return plain if turn is None else plain.transpose(Image.Transpose[turn])


def _turn(picture: "Image") -> str | None:
    """Return the transposition that makes a picture upright. Pillow's own function fails on odd tags beside it."""
    turns = ("FLIP_LEFT_RIGHT", "ROTATE_180", "FLIP_TOP_BOTTOM", "TRANSPOSE", "ROTATE_270", "TRANSVERSE", "ROTATE_90")
    return dict(enumerate(turns, 2)).get(picture.getexif().get(0x0112, 1))


def _in_8_bits(picture: "Image") -> "Image":
    """Scale by the range of the format, so that a dark picture stays darker than a light one. Pillow would clip."""
    from PIL import Image  # noqa: PLC0415

    values, white = np.asarray(picture), _WHITE[picture.mode[0]]
    if not 0 <= values.min() <= values.max() <= white:
        raise UnreadablePictureError(f"has values outside of 0 to {white}, so white is not known; save it with 16 bits")
    return Image.fromarray(np.rint(values * np.float32(255 / white)).astype(np.uint8))
