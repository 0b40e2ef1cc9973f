"""Read JSONL by the offsets of its lines, so that its content stays on the disk.

The data sets ``texts`` and ``images`` use this. A first pass notes the offset and a checksum of each line, so that a
training can read single lines in any order, and notices a changed file. Files in gzip or another encoding, and JSON
lists, are converted in memory instead.

A *row* is the index of a line among those that are not blank.
"""

import codecs
import io
import json
import re
import zlib
from array import array
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache
from pathlib import Path
from typing import BinaryIO, Final

import pyarrow as pa

from fedjob_client.errors import ColumnError, DataError
from fedjob_protocol._storage.text import UTF8, marked_encoding
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import MAX_COLUMNS
from fedjob_workloads._tables.reading.encoding import NAME_ENCODING, as_utf8, converted
from fedjob_workloads._tables.reading.formats import unpacked
from fedjob_workloads._tables.reading.grid import Grid
from fedjob_workloads._tables.reading.kinds import _fewest_patients, _is_patient_index
from fedjob_workloads._tables.reading.limits import check_limit
from fedjob_workloads._tables.reading.objects import text_of

MAX_LINE_BYTES: Final = 64 << 20
_START_BYTES: Final = 4096
_OBJECT_START: Final = re.compile(rb'\s*\{\s*["}\']')
_LIST_START: Final = re.compile(rb"\s*\[\s*[{\]]")
_GZIP_START: Final = b"\x1f\x8b"
_SUFFIXES: Final = frozenset({".jsonl", ".ndjson", ".json"})
_key: Final = lru_cache(maxsize=4 * MAX_COLUMNS)(name_key)


@dataclass(frozen=True, slots=True)
class Lines:
    """The lines of a file that are not blank. After the first iteration, each can be read singly."""

    source: Path | bytes
    starts: "array[int]" = field(default_factory=lambda: array("q"))
    """The offset of each row."""
    numbers: "array[int]" = field(default_factory=lambda: array("q"))
    """The line number of each row, from 1."""
    checks: "array[int]" = field(default_factory=lambda: array("I"))
    """The CRC-32 of each row."""

    def __iter__(self) -> Iterator[str]:
        return self._again(range(len(self.starts))) if self.starts else self._first()

    def _first(self) -> Iterator[str]:
        try:
            file = self._open()
        except OSError as error:
            raise DataError(f"cannot be opened: {error.strerror}") from None
        with file:
            has_bom = file.read(len(codecs.BOM_UTF8)) == codecs.BOM_UTF8
            start = file.seek(len(codecs.BOM_UTF8) if has_bom else 0)
            for number, line in enumerate(iter(lambda: file.readline(MAX_LINE_BYTES), b""), 1):
                if len(line) == MAX_LINE_BYTES:
                    raise DataError(f"line {number} is longer than the limit of {MAX_LINE_BYTES:,} bytes; divide it")
                if line.strip():
                    self.starts.append(start)
                    self.numbers.append(number)
                    self.checks.append(zlib.crc32(line.rstrip(b"\r\n")))
                    yield _decoded(line.rstrip(b"\r\n"), number)
                start += len(line)

    def __call__(self, row: int) -> str:
        (line,) = self._again([row])  # a file that stays open would share its position with a data loader's workers
        return line

    def _again(self, rows: Iterable[int]) -> Iterator[str]:
        """Yield lines; raise `DataError` if one has changed, since another text would get its label."""
        try:
            with self._open() as file:
                for row in rows:
                    file.seek(self.starts[row])
                    line = file.readline(MAX_LINE_BYTES).rstrip(b"\r\n")
                    if zlib.crc32(line) != self.checks[row]:
                        raise ColumnError("data: the file has changed since it was read; leave it alone during a job")
                    yield line.decode()
        except OSError as error:
            raise ColumnError(f"data: the file can no longer be read: {error.strerror}; put it back") from None

    def _open(self) -> BinaryIO:
        return self.source.open("rb") if isinstance(self.source, Path) else io.BytesIO(self.source)


def _decoded(line: bytes, number: int) -> str:
    try:
        return line.decode()
    except UnicodeDecodeError:
        raise DataError(f"line {number} is not in UTF-8; {NAME_ENCODING}") from None


@dataclass(frozen=True, slots=True)
class JsonLines:
    """A function from a row to some of its values."""

    lines: Lines
    sources: Mapping[str, str] = field(default_factory=dict)
    """The key in the file for each key of the result."""

    def of(self, sources: Mapping[str, str]) -> "JsonLines":
        """Return the function for other values."""
        return replace(self, sources=sources)

    def __call__(self, row: int) -> dict[str, object]:
        return self._values(self.lines(row), self.lines.numbers[row])

    def __iter__(self) -> Iterator[dict[str, object]]:
        return map(self._values, self.lines, self.lines.numbers)

    def _values(self, line: str, number: int) -> dict[str, object]:
        values = {_key(name): value for name, value in _object(line, number).items()}
        return {key: values.get(source) for key, source in self.sources.items()}

    def scan(self) -> Grid:
        """Check every line. The result has all columns, but cells only in those that seem to name patients."""
        names: dict[str, str] = {}
        cells: dict[str, list[str]] = {}
        for row, line in enumerate(self.lines):
            number = self.lines.numbers[row]
            values = _object(line, number)
            by_key = {_key(name): value for name, value in values.items()}
            if len(by_key) < len(values):
                raise DataError(f"line {number} has a name twice; letter case and blanks make no difference")
            for name in (name for name in values if _key(name) not in names):
                names[_key(name)] = text_of(name)
                check_limit(len(names), MAX_COLUMNS, "different names or more", "expected the same in every line")
                may_name_patients = _fewest_patients(name) or _is_patient_index(name)
                if may_name_patients:
                    cells[_key(name)] = [""] * row
            for key, column in cells.items():
                column.append(text_of(by_key.get(key)))
        if not names:
            raise DataError("has no example; expected an object in each line")
        blank = pa.repeat("", len(self.lines.starts))
        columns = [pa.array(cells[key], pa.string()) if key in cells else blank for key in names]
        return Grid(names=[*names.values()], columns=columns, header=0, line_of=self.lines.numbers.__getitem__)


def _object(line: str, number: int) -> dict[str, object]:
    try:
        value = json.loads(line, strict=False)
    except (ValueError, RecursionError) as error:
        cause = f" at character {error.colno}" if isinstance(error, json.JSONDecodeError) else ""
        raise DataError(f"line {number} is not valid JSON{cause}; expected one whole object in each line") from None
    if not isinstance(value, dict):
        raise DataError(f"line {number} is no JSON object; expected names and values in braces")
    return value


def start_of(source: Path | bytes) -> bytes:
    """Return the first bytes of a file; none if it cannot be read, which its reader reports."""
    if isinstance(source, bytes):
        return source[:_START_BYTES]
    try:
        if not source.is_file():
            return b""
        with source.open("rb") as file:
            return file.read(_START_BYTES)
    except OSError:
        return b""


def unpacked_start(source: Path | bytes) -> bytes:
    """Return `start_of` a file's content, which may be packed with gzip."""
    start = start_of(source)
    if not start.startswith(_GZIP_START):
        return start
    try:
        return zlib.decompressobj(wbits=31).decompress(start, _START_BYTES)  # 31 selects the format gzip
    except zlib.error:
        return b""


def in_utf8(source: Path | bytes, encoding: str | None) -> Path | bytes:
    """Return a file as it is if its lines can be read singly, or else its content."""
    start = start_of(source)
    is_utf8 = (marked_encoding(start) or encoding or UTF8).lower().replace("-", "") in ("utf8", "utf8sig")
    if is_utf8 and not start.startswith(_GZIP_START):
        return source.absolute() if isinstance(source, Path) else source
    return as_utf8(unpacked(source), encoding)


def json_lines(source: Path | bytes, encoding: str | None) -> JsonLines | None:
    """Return the lines of JSONL, or the objects of a JSON list as such; ``None`` for another format."""
    start = converted(unpacked_start(source), encoding, is_strict=False)
    has_json_suffix = isinstance(source, Path) and source.suffix.lower() in _SUFFIXES and source.is_file()
    if _LIST_START.match(start):
        content = as_utf8(unpacked(source), encoding)
        return JsonLines(Lines(_as_lines(content)))
    if has_json_suffix or _OBJECT_START.match(start):
        return JsonLines(Lines(in_utf8(source, encoding)))
    return None


def _as_lines(content: bytes) -> bytes:
    try:
        return "\n".join(map(json.dumps, json.loads(content, strict=False))).encode()
    except (ValueError, RecursionError) as error:
        where = f" in line {error.lineno}" if isinstance(error, json.JSONDecodeError) else ""
        raise DataError(f"is not valid JSON{where}; expected a list of objects, or one object in each line") from None
