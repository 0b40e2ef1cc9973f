"""Read an image file as upright 8-bit RGB, in the same way for training and predictions.

`read_picture` is public, so that users can prepare inputs as the training did. Scans with more than 8 bits are scaled
by a *window*: the stored values that become black and white. Before a job, `_measure_conversion` finds files that
cannot be read, or that lose content. No error names the file, since a patient may be in its name.
"""

import io
import os
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Final

import numpy as np

from fedjob_client.data import _picture_losses, _png_metadata
from fedjob_client.data._picture_losses import Conversion, Loss
from fedjob_client.data.dataset import Array
from fedjob_client.errors import DataError

if TYPE_CHECKING:
    from PIL.Image import Image

MAX_PIXELS: Final = 64_000_000
"""The default of ``data.parameters.maxPixels``."""
_FORMATS: Final = ("JPEG", "PNG", "TIFF", "BMP", "GIF", "WEBP", "PPM", "JPEG2000", "AVIF")
"""Pillow knows more, but starts other programs for some."""
SUFFIXES: Final = frozenset(
    {".jpg", ".jpeg", ".jpe", ".jfif", ".png", ".tif", ".tiff", ".bmp", ".gif", ".webp", ".jp2", ".avif"}
    | {".ppm", ".pgm", ".pbm", ".pnm"}
)
_WHITE: Final = {"I": 65535, "F": 1}
"""The value of white in Pillow's grey modes with more than 8 bits, by their first letter: integers and floats."""
_ALWAYS_CONVERTED: Final = ("L", "RGB")
"""Modes whose conversion cannot fail, so that a check can leave it out."""
_ORIENTATION_TAG: Final = 274
_TRANSPOSITIONS: Final = {
    2: "FLIP_LEFT_RIGHT",
    3: "ROTATE_180",
    4: "FLIP_TOP_BOTTOM",
    5: "TRANSPOSE",
    6: "ROTATE_270",
    7: "TRANSVERSE",
    8: "ROTATE_90",
}
"""For each EXIF orientation, the operation that makes an image upright. With 1, it is upright already."""
_PHOTOMETRIC_TAG: Final = 262
_WHITE_IS_ZERO: Final = 0


class UnreadablePictureError(DataError):
    """A file is missing, damaged, or not an image."""


class TooManyPixelsError(DataError):
    """An image is beyond the limit."""


def read_picture(
    source: Path | bytes, *, max_pixels: int = MAX_PIXELS, window: Sequence[float] | None = None
) -> "Image":
    """Return the first image of a file, upright and in RGB, on white where it is transparent.

    ``window`` has the stored values that become black and white in a grey image with more than 8 bits.

    Raises:
        DataError: It cannot be read, or has too many pixels, which is seen before it is decoded. The message goes on
            from the file's name, as in "is cut off".
    """
    with _opened(source, max_pixels) as picture:
        return _upright_rgb(picture, window)


def _measure_conversion(source: Path, max_pixels: int, window: Sequence[float] | None) -> Conversion:
    """Return what `read_picture` loses of a file, and raise what it would, at a lower cost."""
    with _opened(source, max_pixels) as picture:
        has_16_bit_channels = _has_16_bit_channels(picture)
        picture.draft(None, (1, 1))  # decodes a JPEG at its smallest scale, which still finds damage up to its end
        picture.load()
        losses = []
        value_range = None
        if _is_grey_beyond_8_bits(picture):
            stored = _sample(picture)
            if _picture_losses.loses_levels(stored, _sample(_in_8_bits(picture, window))):
                losses.append(Loss.GREY_LEVELS)
            value_range = _picture_losses.bulk_range(stored)
        elif has_16_bit_channels:
            levels = _picture_losses.level_count(_sample(picture))
            if window is not None or levels < _picture_losses.FEWEST_LEVELS:
                losses.append(Loss.LOW_BITS)
        elif picture.has_transparency_data:
            if _vanishes_on_white(picture):
                losses.append(Loss.TRANSPARENCY)
        elif picture.mode not in _ALWAYS_CONVERTED:
            _upright_rgb(picture, window)  # only to raise if the conversion fails
        if _has_further_frames(picture):
            losses.append(Loss.FRAMES)
        return Conversion(losses=tuple(losses), value_range=value_range)


def _sample(picture: "Image") -> Array:
    return _picture_losses.sampled(np.asarray(picture))


def _is_grey_beyond_8_bits(picture: "Image") -> bool:
    return picture.mode[0] in _WHITE


def _has_16_bit_channels(picture: "Image") -> bool:
    """Return whether an image that is not yet decoded has 16 bits in each channel. Pillow keeps 8 of a colour."""
    decoders = str(getattr(picture, "tile", ""))
    return re.search(r";16[BLN]", decoders) is not None


def _vanishes_on_white(picture: "Image") -> bool:
    """Return whether a transparent image has content that disappears on a white background, such as white lines."""
    stored = picture.convert("RGBA")
    is_opaque = not any(stored.getchannel("A").histogram()[:-1])  # no alpha below 255
    if is_opaque or stored.getcolors(maxcolors=1):  # None if there are several colours
        return False
    return _upright_rgb(picture, window=None).getcolors(maxcolors=1) is not None


def _has_further_frames(picture: "Image") -> bool:
    """Return whether a second frame has the size of the first. Cameras and scanners add previews."""
    if picture.format == "MPO":  # a camera's JPEG with further views of the same scene
        return False
    size = picture.size
    try:
        picture.seek(1)
    except Exception:  # noqa: BLE001 - there is none, or it is damaged; the first frame is whole
        return False
    return picture.size == size


@cache
def _formats() -> tuple[str, ...]:
    try:
        from PIL import Image  # noqa: PLC0415 - optional
    except ImportError:
        raise DataError("image files need Pillow; install it with the extra [images], or: pip install pillow") from None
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
        with _open(source, formats) as picture:
            if (pixels := picture.width * picture.height) <= max_pixels:
                yield picture
                return
    except (DataError, MemoryError):
        raise
    except (Image.DecompressionBombError, Image.DecompressionBombWarning):
        raise TooManyPixelsError(f"has more than {Image.MAX_IMAGE_PIXELS:,} pixels, {limit}") from None
    except UnidentifiedImageError:
        raise UnreadablePictureError(f"is not an image in one of the formats {', '.join(formats)}") from None
    except Exception as error:  # noqa: BLE001 - the decoders raise many kinds for a damaged file
        cause = error.strerror if isinstance(error, OSError) else None
        raise UnreadablePictureError(f"cannot be read: {cause}" if cause else "is damaged or cut off") from None
    raise TooManyPixelsError(f"has {pixels:,} pixels, {limit}")


def _open(source: Path | bytes, formats: tuple[str, ...]) -> "Image":
    from PIL import Image, UnidentifiedImageError  # noqa: PLC0415

    try:
        return Image.open(source if isinstance(source, Path) else io.BytesIO(source), formats=formats)
    except UnidentifiedImageError:
        with source.open("rb") if isinstance(source, Path) else io.BytesIO(source) as file:
            if file.read(len(_png_metadata.SIGNATURE)) != _png_metadata.SIGNATURE:
                raise
            file.seek(0)
            repaired = _png_metadata.without_damaged_metadata(file.read())
        return Image.open(io.BytesIO(repaired), formats=formats)


def _upright_rgb(picture: "Image", window: Sequence[float] | None) -> "Image":
    from PIL import Image  # noqa: PLC0415

    picture.load()
    transposition = _transposition(picture)
    if _is_grey_beyond_8_bits(picture):
        picture = _in_8_bits(picture, window)
    if picture.has_transparency_data:
        picture = Image.alpha_composite(Image.new("RGBA", picture.size, "white"), picture.convert("RGBA"))
    plain = picture.convert("RGB")
    plain.info = {}  # with the orientation tag, a model's image processor would rotate it a second time
    return plain if transposition is None else plain.transpose(Image.Transpose[transposition])


def _transposition(picture: "Image") -> str | None:
    """Return the transposition that makes an image upright. Pillow's own function fails if other tags are odd."""
    try:
        orientation = picture.getexif().get(_ORIENTATION_TAG, 1)
        return _TRANSPOSITIONS.get(orientation)
    except Exception:  # noqa: BLE001 - damaged metadata raise many kinds, and must not cost the pixels
        return None


def _in_8_bits(picture: "Image", window: Sequence[float] | None) -> "Image":
    """Scale by a window or by the range of the format, so that a dark image stays darker than a light one."""
    from PIL import Image  # noqa: PLC0415

    values = np.asarray(picture)
    if window is None:
        white = _WHITE[picture.mode[0]]
        if not 0 <= values.min() <= values.max() <= white:
            problem = f"has values outside of 0 to {white}, so white is not known"
            raise UnreadablePictureError(f"{problem}; set data.parameters.window")
        scaled: Array = values * np.float32(255 / white)
    elif np.isnan(values).any():
        raise UnreadablePictureError("has values that are not numbers; replace them")
    else:
        low, high = window
        scaled = (values.astype(np.float64).clip(low, high) - low) * (255 / (high - low))
    levels = np.rint(scaled).astype(np.uint8)
    tiff_tags = getattr(picture, "tag_v2", {})
    if tiff_tags.get(_PHOTOMETRIC_TAG) == _WHITE_IS_ZERO:  # Pillow inverts only up to 8 bits
        levels = 255 - levels
    return Image.fromarray(levels)
