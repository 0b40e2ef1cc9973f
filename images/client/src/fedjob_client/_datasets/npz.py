"""The data set ``npz``: arrays in one file that ``numpy.savez`` or ``numpy.savez_compressed`` wrote.

Arrays: ``x_train`` and ``y_train`` (training examples, examples first), ``x_test`` and ``y_test`` (held-out ones).
Integers in ``y`` are class labels from 0, anything else are values to predict. Features are divided by ``scale``.

Parameters: ``classes`` (default: the largest label + 1; set it if clients have files of their own), and ``user``
(NAME, if the arrays ``NAME_train`` and ``NAME_test`` have the id of each example's user).
"""

import zipfile
from functools import cache
from pathlib import Path
from typing import Final

import numpy as np
from pydantic import Field

from fedjob_client._datasets.hashing import keys_of
from fedjob_client.data.dataset import MAX_CLASSES, Array, Image, Source, Split, class_labels, path_of
from fedjob_client.errors import DataError
from fedjob_protocol.config import DataConfig, PartitionScheme
from fedjob_protocol.declaration import built_in
from fedjob_protocol.wire import Message

MAX_ARRAY_BYTES: Final = 16 << 30


class NpzParameters(Message):
    """``data.parameters`` of ``npz``."""

    classes: int | None = Field(default=None, ge=2, le=MAX_CLASSES)
    """Number of classes. The default is the largest label plus 1, so set it if clients have separate files."""
    user: str | None = Field(default=None, min_length=1, max_length=200)
    """For the partition ByUser: NAME, if the arrays NAME_train and NAME_test have the ids of the users."""
    scale: float = Field(default=1.0, gt=0, le=1e9)
    """Divisor of the features, such as 255 for pixels."""


@built_in("npz", NpzParameters, needs_path=True)
def npz(config: DataConfig, settings: NpzParameters, *_: int) -> Source:
    """Read the NumPy arrays ``x_train`` and ``y_train`` for training, and ``x_test`` and ``y_test`` for evaluation.

    The first axis counts the examples, and nothing is standardised. Integers in ``y`` are classes from 0, and floats
    are values to predict.
    """
    path = path_of(config)
    if not path.is_file():
        raise DataError(f"{path}: there is no such file")

    @cache
    def labels(part: str) -> Array:
        return _targets(read_array(path, f"y_{part}"), f"{path}: array y_{part}", settings.classes)

    def read(part: str) -> Split:
        y = labels(part)
        has_classes = y.dtype == np.int64
        x = _features(read_array(path, f"x_{part}"), f"{path}: array x_{part}", has_classes=has_classes)
        is_by_user = config.partition is not None and config.partition.scheme is PartitionScheme.BY_USER
        users = _users(path, f"{settings.user}_{part}", len(y)) if settings.user and is_by_user else None
        return Split(x=x, y=y, image=_image_shape(x), users=users)

    def count_classes() -> int | None:
        if settings.classes is not None:
            return settings.classes  # an evaluator's file may have no training examples
        y = labels("train")
        is_regression = y.dtype != np.int64
        if is_regression:
            return None
        with zipfile.ZipFile(path) as archive:  # a client needs no held-out examples if the evaluator has its own
            held_out = labels("test") if "y_test.npy" in archive.namelist() else y
        return 1 + int(max(y.max(initial=1), held_out.max(initial=1)))

    return Source(
        train=lambda: read("train"), test=lambda: read("test"), count_classes=count_classes, scale=settings.scale
    )


def read_array(path: Path, name: str, *, allows_text: bool = False) -> Array:
    """Read one array; raise `DataError` if it is missing, damaged, pickled or too large."""
    try:
        array = _load(path, name)
    except KeyError:
        raise DataError(f"{path}: has no array {name}; write it with numpy.savez(path, {name}=…, …)") from None
    except Exception as error:  # damaged files raise exceptions of many types
        raise DataError(f"{path}: array {name} cannot be read: {error}") from error
    allowed_kinds = "biufSU" if allows_text else "biuf"  # NumPy's letters: booleans, integers, floats; bytes, strings
    if array.dtype.kind not in allowed_kinds:
        raise DataError(f"{path}: array {name} has the type {array.dtype}, expected numbers")
    return array


def _load(path: Path, name: str) -> Array:
    with zipfile.ZipFile(path) as archive:
        size = archive.getinfo(f"{name}.npy").file_size
    if size > MAX_ARRAY_BYTES:
        raise ValueError(f"it has {size} bytes, the limit is {MAX_ARRAY_BYTES}")
    with np.load(path, allow_pickle=False) as arrays:
        return np.asarray(arrays[name])


def _users(path: Path, name: str, examples: int) -> Array:
    """Return a hash of each id, which does not depend on the array's type."""
    ids = read_array(path, name, allows_text=True)
    what = f"{path}: array {name}"
    if ids.shape not in ((examples,), (examples, 1)):
        raise DataError(f"{what} has shape {ids.shape}, expected one id for each of the {examples} examples")
    distinct_ids, id_of_example = np.unique(ids.ravel(), return_inverse=True)
    texts = list(map(_id_text, distinct_ids.tolist()))
    lacks_id = np.array([not text for text in texts], bool)[id_of_example]
    if lacks_id.any():
        raise DataError(f"{what} has no id at position {lacks_id.argmax()}; fill it in, or remove the example")
    hashes = keys_of(texts)
    return np.asarray(hashes[id_of_example])


def _id_text(value: float | str | bytes) -> str:
    """Return one text for 7, 7.0 and b"7"; an empty one for NaN or infinity."""
    if isinstance(value, float):
        if not np.isfinite(value):
            return ""
        return str(int(value)) if value.is_integer() else str(value)
    text = value.decode(errors="surrogateescape") if isinstance(value, bytes) else str(value)
    return text.strip()


def _image_shape(x: Array) -> Image | None:
    """Return height, width and channels of examples with two or three axes of their own."""
    if x.ndim == 4:
        return (x.shape[1], x.shape[2], x.shape[3])
    return (x.shape[1], x.shape[2], 1) if x.ndim == 3 else None


def _features(x: Array, what: str, *, has_classes: bool) -> Array:
    if x.ndim < 1:
        raise DataError(f"{what} is a single number, expected an array with the examples on the first axis")
    features = np.ascontiguousarray(x, dtype=np.float32 if has_classes else np.float64)
    features = features.reshape(-1, 1) if features.ndim == 1 else features
    if not np.isfinite(features).all():
        raise DataError(f"{what} has values that are not finite")
    return features


def _targets(y: Array, what: str, classes: int | None) -> Array:
    """Return class labels as int64, or values to predict as float64. ``what`` names the array in errors."""
    if y.ndim == 2 and y.shape[1] == 1:
        y = y[:, 0]
    if y.ndim != 1:
        raise DataError(f"{what} has shape {y.shape}, expected one number for each example")
    if y.dtype.kind == "f":
        if not np.isfinite(y).all():
            raise DataError(f"{what} has values that are not finite")
        return y.astype(np.float64)
    return class_labels(y, classes, what)
