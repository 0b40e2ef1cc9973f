"""Turn the images of a prediction request into rows of pixels, for models with a fixed input size.

A model server uses this for the uploads of ``fedjob predict``. For models of digits, a photo is also inverted and
cropped to look like the training data. The data set ``images`` has another reader, `fedjob_client.data.picture_files`.
"""

import email
import io
from collections.abc import Mapping
from email.policy import HTTP
from types import MappingProxyType
from typing import Any, Final

import numpy as np

MAX_PIXELS: Final = 100_000_000
"""Limit of the pixels of a picture, before it is resized."""
IMAGE_SIZES: Final[Mapping[str, tuple[int, int, int]]] = MappingProxyType(
    {"digits": (8, 8, 1), "mnist": (28, 28, 1), "cifar10": (32, 32, 3)}
)
"""Height, width and channels of the pictures of built-in data sets."""


def listed_files(content_type: str, body: bytes) -> list[tuple[str, bytes]]:
    """Return name and content of each file of a form. Files from different folders may have the same name."""
    head = f"Content-Type: {content_type}\r\n\r\n".encode("latin-1")
    parts = email.message_from_bytes(head + body, policy=HTTP).walk()
    files = ((part.get_filename(), part.get_payload(decode=True)) for part in parts)
    return [(name, content) for name, content in files if name and isinstance(content, bytes)]


WRITING: Final[Mapping[str, float]] = MappingProxyType({"digits": 0.94, "mnist": 0.71})
"""Built-in data sets of light writing on a dark background, and how much of a picture's side the writing fills."""
INK: Final = 16
"""Lightest pixel that still belongs to the dark background, of 255."""


def read_pictures(
    files: Mapping[str, bytes], size: tuple[int, int, int], *, is_inverted: bool | None, writing: float | None = None
) -> list[Any]:
    """Return pictures as lists of pixels from 0 to 1, row by row, with the channels of a pixel side by side.

    Args:
        files: PNG or JPEG files, by name.
        size: Height, width and channels (1 or 3) that the model takes.
        is_inverted: Swap black and white; ``None``: only if most of a picture is light.
        writing: Share of the picture's side that writing fills in the data of the model. Pictures with much larger or
            smaller writing are cropped or extended.

    Raises:
        ValueError: If one cannot be read, or Pillow is not installed.
    """
    try:
        from PIL import Image, ImageOps, UnidentifiedImageError  # noqa: PLC0415 - optional
    except ImportError:
        message = "image files need Pillow, from the extra [images]: pip install pillow, or pass the pixels as inputs"
        raise ValueError(message) from None
    height, width, channels = size
    rows = []
    for name, raw in files.items():
        try:
            with Image.open(io.BytesIO(raw), formats=("PNG", "JPEG")) as image:
                pixels = image.width * image.height
                if pixels <= MAX_PIXELS:
                    plain = image.convert("RGB" if channels == 3 else "L")
                    inverts = _is_mostly_light(plain) if is_inverted is None else is_inverted
                    if inverts:
                        plain = ImageOps.invert(plain)
                    if writing:
                        plain = plain.crop(_frame(plain, writing))
                    resized = plain.resize((width, height), Image.Resampling.BILINEAR)
        except (UnidentifiedImageError, OSError, ValueError, Image.DecompressionBombError) as error:
            raise ValueError(f"{name}: is not a readable PNG or JPEG: {str(error)[:200]}") from error
        if pixels > MAX_PIXELS:
            raise ValueError(f"{name}: has {pixels} pixels; the limit is {MAX_PIXELS}")
        rows.append((np.asarray(resized, dtype=np.float32).reshape(-1) / np.float32(255)).tolist())
    return rows


def _is_mostly_light(image: Any) -> bool:
    return float(np.median(np.asarray(image))) > 127


def _frame(image: Any, writing: float) -> tuple[int, int, int, int]:
    """Return the part of a picture whose side the writing fills to about this share; it may go beyond the edges."""
    ink = np.argwhere(np.asarray(image.convert("L")) > INK)
    whole = (0, 0, image.width, image.height)
    if not len(ink):
        return whole
    top, left = ink.min(axis=0)
    bottom, right = ink.max(axis=0) + 1
    longest = max(bottom - top, right - left)
    filled_share = longest / min(image.size)
    if 0.85 < filled_share / writing < 1.15:
        return whole
    x = (left + right) / 2
    y = (top + bottom) / 2
    half = longest / writing / 2
    return round(x - half), round(y - half), round(x + half), round(y + half)


def parse_size(text: str | None, data_name: str | None) -> tuple[int, int, int]:
    """Return height, width and channels of a text such as ``28x28``, or of a built-in data set if there is no text.

    Raises:
        ValueError: If the text is not a size, or the size is not known.
    """
    if text is None:
        if (known := IMAGE_SIZES.get(data_name or "")) is not None:
            return known
        remedy = "give height, width and channels, as in ?size=224x224x3 or --image-size 224x224x3"
        raise ValueError(f"the size of the images of {data_name or 'this trainer'} is not known; {remedy}")
    parts = text.lower().split("x")
    if len(parts) == 2:
        parts.append("1")  # grey
    if len(parts) == 3 and all(part.isascii() and part.isdigit() and len(part) < 6 for part in parts):
        height, width, channels = map(int, parts)
        if height > 0 and width > 0 and channels in (1, 3):
            return height, width, channels
    raise ValueError(f"{text!r} is not HEIGHTxWIDTH, such as 28x28 or 32x32x3")
