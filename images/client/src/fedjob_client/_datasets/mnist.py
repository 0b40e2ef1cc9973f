"""The data set ``mnist``: IDX files of images and labels, plain or gzipped, under their published names.

The format (Y. LeCun, C. Cortes, C. Burges, "The MNIST database of handwritten digits") has a big-endian header, the
magic number and the length of each dimension, followed by one byte per pixel or label. Fashion-MNIST and other data
sets in such files work as well. ``data.path`` is the directory; without it, MNIST is downloaded once. Pixels are
divided by 255.
"""

import gzip
import math
import struct
import zlib
from functools import cache
from pathlib import Path
from typing import Final

import numpy as np

from fedjob_client._datasets.published import fetched
from fedjob_client.data.dataset import Array, Source, Split
from fedjob_client.errors import DataError
from fedjob_protocol.config import DataConfig
from fedjob_protocol.declaration import built_in

BYTES_MAGIC: Final = 0x800
"""Magic number of files of unsigned bytes, without the number of dimensions."""
MAX_BYTES: Final = 2 << 30


@built_in("mnist")
def mnist(config: DataConfig, *_: object) -> Source:
    """Read MNIST from a folder with the IDX files under their published names, plain or as ``.gz``."""
    folder = Path(config.path) if config.path else fetched("mnist")
    # The files of the 10,000 held-out examples are called t10k.
    images = {part: _find(folder, f"{part}-images", "idx3") for part in ("train", "t10k")}
    labels = {part: _find(folder, f"{part}-labels", "idx1") for part in ("train", "t10k")}
    read_labels = cache(lambda part: read_idx(labels[part], dimensions=1))

    def read(part: str) -> Split:
        x = read_idx(images[part], dimensions=3)
        y = read_labels(part)
        if len(x) != len(y) or x.size == 0:
            raise DataError(f"{images[part]}: has images of shape {x.shape}, and {labels[part]} has {len(y)} labels")
        return Split(x=x.reshape(len(x), -1), y=y.astype(np.int64), image=(*x.shape[1:], 1))

    def count_classes() -> int:
        return 1 + int(max(read_labels(part).max(initial=0) for part in labels))

    return Source(train=lambda: read("train"), test=lambda: read("t10k"), count_classes=count_classes, scale=255)


def _find(folder: Path, stem: str, kind: str) -> Path:
    """Return the file under one of its usual names."""
    names = [f"{stem}{separator}{kind}-ubyte{suffix}" for separator in "-." for suffix in ("", ".gz")]
    for name in names:
        if (folder / name).is_file():
            return folder / name
    raise DataError(f"{folder}: there is none of {', '.join(names)}")


def read_idx(path: Path, *, dimensions: int) -> Array:
    """Read an IDX file of unsigned bytes; raise `DataError` if it is damaged or has other dimensions."""
    try:
        with gzip.open(path) if path.suffix == ".gz" else path.open("rb") as file:
            magic, *shape = struct.unpack(f">{1 + dimensions}I", file.read(4 + 4 * dimensions))
            size = math.prod(shape)
            data = file.read(min(size, MAX_BYTES) + 1)  # one byte more shows that the file is too long
    except (OSError, EOFError, struct.error, zlib.error) as error:
        raise DataError(f"{path}: cannot be read: {error}; download the file again") from error
    expected = BYTES_MAGIC + dimensions
    if magic != expected:
        raise DataError(f"{path}: starts with {magic:#010x}, expected {expected:#010x}")
    if len(data) != size:
        seen = len(data) if len(data) < size else "more"
        raise DataError(f"{path}: its header announces {size} bytes of data, it has {seen}; download the file again")
    return np.frombuffer(data, dtype=np.uint8).reshape(shape)
