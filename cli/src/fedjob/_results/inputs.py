"""Read the inputs of `fedjob predict` from files, objects or standard input, into a request for ``/predict``.

That is the route of a client process or a model server. Numbers travel as a JSON ``body``. Images, and tables for a
model that knows its columns, travel unchanged as ``files``, so that the client reads them as it did in training.
"""

import io
import json
import sys
import zipfile
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlencode

import numpy as np

from fedjob._errors import EXIT_USAGE, FedjobError, UsageError, file_errors
from fedjob._local.locations import Location, remote
from fedjob._observer import option
from fedjob._tables import table_commands
from fedjob_protocol._codes.routes import MAX_TABLE_BYTES, PREDICT_PATH
from fedjob_protocol._storage.text import EncodingError, decode_text

MAX_INPUT_BYTES: Final = 64 << 20
PICTURE_ENDINGS: Final = frozenset(
    {".png", ".jpg", ".jpeg", ".jpe", ".jfif", ".bmp", ".gif", ".tif", ".tiff", ".webp", ".jp2", ".avif"}
    | {".ppm", ".pgm", ".pbm", ".pnm"}
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Inputs:
    """Inputs to predict: a file, images, or held-out examples of the job."""

    inputs: Location | None
    """A file with a table, a JSON list or an npz array."""
    images: tuple[Location, ...] = ()
    image_size: str | None = None
    is_inverted: bool = False
    samples: int = 0
    """Number of held-out examples if there is no other input."""
    texts: tuple[str, ...] = ()
    id_column: str | None = None
    """Column of a table whose cells identify the predictions."""
    encoding: str | None = None
    """The encoding of `inputs`, if that is a text file."""

    @property
    def are_samples(self) -> bool:
        """True if there is no input but held-out examples."""
        return self.inputs is None and not self.images and not self.texts

    def content(self, *, takes_files: bool = False) -> dict[str, Any]:
        """Return the ``body`` or ``files`` of a `request` to ``/predict``.

        With ``takes_files`` the model knows its columns, and gets a table as it is.

        Raises:
            FedjobError: If a file cannot be read.
        """
        if self.inputs is not None and self.images:
            raise UsageError("use --inputs or --image, not both")
        if self.texts:
            raise UsageError(f"this job has no model of texts; use {option('--inputs')} or {option('--image')}")
        if self.images:
            return {"files": {str(path): read_input(path) for path in picture_files(self.images)}}
        if self.inputs is None:
            return {"body": {"samples": self.samples}}
        raw = read_input(self.inputs, MAX_TABLE_BYTES if takes_files else MAX_INPUT_BYTES, self.encoding)
        if takes_files and _parser(self.inputs, raw) is _parse_table:
            return {"files": {Path(self.inputs).name: raw}}
        return {"body": {"inputs": _rows(self.inputs, raw)}}

    @property
    def path(self) -> str:
        """Path of the request, with the options for images or a table."""
        if self.images:
            options = {"size": self.image_size, "invert": "1" if self.is_inverted else None}
        else:
            options = {"id": self.id_column}
        query = urlencode({name: value for name, value in options.items() if value})
        return f"{PREDICT_PATH}?{query}" if query else PREDICT_PATH


def _parser(path: Location, raw: bytes) -> Callable[[Location, bytes], list[Any]]:
    """Choose the parser by the file's ending, or else by its first character."""
    by_suffix = {".npz": _parse_npz, ".json": _parse_json, ".csv": _parse_table, ".tsv": _parse_table}
    start = decode_text(raw[:1024], is_strict=False).lstrip()
    by_content = _parse_json if start[:1] in ("", "[", "{") else _parse_table
    return by_suffix.get(Path(path).suffix.lower(), by_content)


def _rows(path: Location, raw: bytes) -> list[Any]:
    parse = _parser(path, raw)
    rows = parse(path, raw)
    try:
        is_finite = bool(np.isfinite(np.array(rows, dtype=np.float64)).all())
    except (ValueError, TypeError, OverflowError):
        return rows  # not a table of numbers; the client checks whether the model accepts it
    if not is_finite:
        raise _unusable(path, "has a value that is not finite (NaN or infinity); replace it, or remove its row")
    return rows


def picture_files(paths: Iterable[Location]) -> Iterator[Location]:
    """Yield each file, and the images below each folder in the order of their paths, without hidden ones."""
    for path in paths:
        if isinstance(path, str) or not path.is_dir():  # a text is the URL of an object
            yield path
            continue
        with file_errors(path, exit_code=EXIT_USAGE):
            images = sorted(_images_below(path, {path.resolve()}))
        if not images:
            raise _unusable(path, "has no images, such as PNG or JPEG files; name another folder, or each file")
        yield from images


def _images_below(folder: Path, ancestors: set[Path]) -> Iterator[Path]:
    for path in folder.iterdir():
        if path.name.startswith((".", "__MACOSX")):
            continue
        if not path.is_dir():
            if path.suffix.lower() in PICTURE_ENDINGS:
                yield path
        elif (real := path.resolve()) not in ancestors:  # a link may lead back
            yield from _images_below(path, {*ancestors, real})


def read_input(path: Location, most: int = MAX_INPUT_BYTES, encoding: str | None = None) -> bytes:
    """Return the content of a file, an object, or standard input; raise `FedjobError` beyond ``most`` bytes.

    With an ``encoding``, it is a text, and is converted to UTF-8.
    """
    if isinstance(path, str):
        raw = _read_object(path, most)
    else:
        is_stdin = str(path) == "-"
        with file_errors(path, exit_code=EXIT_USAGE), sys.stdin.buffer if is_stdin else path.open("rb") as file:
            raw = file.read(most + 1)
    if len(raw) > most:
        raise _unusable(path, f"has more than {most} bytes; divide it")
    try:
        return decode_text(raw, encoding).encode() if encoding else raw
    except EncodingError as error:
        raise _unusable(path, str(error)) from None


def _read_object(url: str, most: int) -> bytes:
    raw = bytearray()
    with remote(url, exit_code=EXIT_USAGE) as stored:
        for chunk in stored.chunks():
            raw += chunk
            if len(raw) > most:
                break
    return bytes(raw)


def _parse_json(path: Location, raw: bytes) -> list[Any]:
    try:
        value = json.loads(decode_text(raw))
    except ValueError as error:
        raise _unusable(path, f"is not valid JSON: {error}") from error
    if not isinstance(value, list):
        raise _unusable(path, f"has a {type(value).__name__}, expected a list of inputs")
    return value


def _parse_npz(path: Location, raw: bytes) -> list[Any]:
    try:
        with np.load(io.BytesIO(raw), allow_pickle=False) as arrays:
            names = list(arrays)
            if "x" not in names and len(names) != 1:
                raise _unusable(path, f"has the arrays {', '.join(sorted(names)) or 'none'}, expected one named x")
            array = arrays["x" if "x" in names else names[0]]
    except (ValueError, OSError, EOFError, zipfile.BadZipFile) as error:
        raise _unusable(path, f"is not an npz file with numbers: {str(error)[:200]}") from error
    is_numeric = array.dtype.kind in "biuf"  # boolean, integer, unsigned or float
    if not is_numeric or array.ndim < 1:
        raise _unusable(path, f"has {array.dtype} of shape {array.shape}, expected rows of numbers")
    rows: list[Any] = array.astype(np.float64).tolist()
    return rows


def _parse_table(path: Location, raw: bytes) -> list[Any]:
    return table_commands().file_inputs(path, raw)


def _unusable(path: Location, problem: str) -> FedjobError:
    return UsageError(f"{path}: {problem}")
