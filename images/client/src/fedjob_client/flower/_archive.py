"""Store Flower's records in a zip file: JSON, and each distinct array once.

Flower's own format, protobuf, ends at 2 GB, and would repeat the model in the message to every client.

The adapter for Flower apps uses these files for messages, replies and state. Each *entry* is one JSON file in the zip.
A value that JSON lacks is tagged with its type, as in ``{"bytes": "0.bin"}``, which names a further file, a *blob*.
"""

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Any, Final
from zipfile import BadZipFile, ZipFile

from flwr.app import Array, ArrayRecord, ConfigRecord, MetricRecord, RecordDict

from fedjob_client.errors import DataError
from fedjob_protocol._storage.durable import DEFAULT_MODE, replacing

CONTAINERS: Final[Mapping[str, Any]] = {
    kind.__name__: kind for kind in (RecordDict, ArrayRecord, ConfigRecord, MetricRecord, dict)
}


def save(file: Path, entries: Mapping[str, Any]) -> None:
    """Write records, and plain values that contain them, durably and atomically.

    Raises:
        DataError: The file cannot be written.
        TypeError: A value is of another type.
    """
    blobs: dict[bytes, str] = {}
    texts = {f"{name}.json": json.dumps(_encoded(value, blobs)) for name, value in entries.items()}
    temporary = file.with_suffix(".new")
    try:
        file.parent.mkdir(parents=True, exist_ok=True)
        with replacing(file, temporary=temporary, mode=DEFAULT_MODE) as stream, ZipFile(stream, "w") as archive:
            for name, text in texts.items():
                archive.writestr(name, text)
            for data, name in blobs.items():
                archive.writestr(name, data)
    except OSError as error:
        raise DataError(f"cannot write {file}: {error.strerror or error}") from error


def load(file: Path, name: str) -> Any:
    """Read one entry; raise `DataError` if that fails."""
    with _opened(file) as archive:
        read_blob = cache(archive.read)  # so equal arrays share their memory

        def decoded(tagged: dict[str, Any]) -> Any:
            ((kind, value),) = tagged.items()
            if kind == "Array":
                dtype, shape, stype, data = value
                return Array(dtype, tuple(shape), stype, data)
            if kind == "bytes":
                return read_blob(value)
            return CONTAINERS[kind](dict(value))

        return json.loads(archive.read(f"{name}.json"), object_hook=decoded)


def names_in(file: Path) -> list[str]:
    """Return the names of the entries; raise `DataError` if that fails."""
    with _opened(file) as archive:
        return [name.removesuffix(".json") for name in archive.namelist() if name.endswith(".json")]


@contextmanager
def _opened(file: Path) -> Iterator[ZipFile]:
    try:
        with ZipFile(file) as archive:
            yield archive
    except (OSError, BadZipFile, KeyError, ValueError) as error:
        raise DataError(f"cannot read {file}: {error}; restore it, or start a new run") from error


def _encoded(value: Any, blobs: dict[bytes, str]) -> Any:
    """Return a value as JSON data, and add its bytes to ``blobs``, which maps contents to file names."""
    if isinstance(value, bytes):
        return {"bytes": blobs.setdefault(value, f"{len(blobs)}.bin")}
    if isinstance(value, Array):
        return {"Array": _encoded([value.dtype, value.shape, value.stype, value.data], blobs)}
    if isinstance(value, list | tuple):
        return [_encoded(item, blobs) for item in value]
    for name, kind in CONTAINERS.items():
        if isinstance(value, kind):
            return {name: _encoded(list(value.items()), blobs)}
    return value.tolist() if hasattr(value, "tolist") else value
