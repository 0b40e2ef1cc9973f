"""Models and updates as safetensors files: strict reader, canonical writer, digests.

The format (https://huggingface.co/docs/safetensors, "Format"): 8 bytes with the header's length as an unsigned
little-endian integer, that many bytes of JSON (``{name: {dtype, shape, data_offsets}}`` and optionally
``__metadata__``, strings only), then the tensors' data without gaps. Nothing in it can be executed.

Bytes come from peers, so the reader never allocates memory by a length in the header and refuses all that it does not
fully understand. The writer produces the same bytes for the same tensors and metadata. Models are `F32` and `F64`;
integer, half and boolean tensors, such as counters, stay with the client, because they cannot be averaged.

xxh3-128 detects transmission errors of uploads at memory speed; SHA-256 resists collisions, so it identifies
checkpoints. Imported only by the programs that handle weights (extra ``arrays``).

The safetensors library is not used: it writes metadata in random order, which would change the digests.
"""

import hashlib
import json
import re
from bisect import bisect_right
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from enum import StrEnum
from functools import cached_property, lru_cache
from itertools import accumulate, groupby, islice, pairwise
from math import prod
from operator import attrgetter
from pathlib import Path
from typing import Any, Final, Literal, NoReturn, TypeAlias

import numpy as np
import numpy.typing as npt
import xxhash
from typing_extensions import override

from fedjob_protocol._codes.errors import ErrorCode, Refusal, quote

LENGTH_BYTES: Final = 8
"""Size of the header's length at the start of a file."""
ALIGNMENT: Final = 8
"""The data starts at a multiple of this, so that every tensor is aligned in memory."""
MAX_HEADER_BYTES: Final = 4 << 20
"""Default size limit of a header; room for some 30,000 tensors."""
MAX_TENSORS: Final = 32_768
MAX_RANK: Final = 32
MAX_NAME_CHARACTERS: Final = 1024
MAX_TENSOR_BYTES: Final = 1 << 60
"""Larger shapes are refused whatever the file's length, so that no product can overflow elsewhere."""
BLOCK_BYTES: Final = 1 << 20

METADATA_KEY: Final = "__metadata__"
_LEADING_METADATA: Final = re.compile(rb'\{"__metadata__":\{(?:[^"{}]|"(?:[^"\\]++|\\.)*+")*+\}(?=,")')
"""The start of a canonical header, up to the comma before its first tensor."""
HALVES_KEY: Final = "fedjob.halves"
"""Marks a file with weights in 16 bits, see `_numerics.halves`. In an upload, its value is the digest of the base."""
OTHER_DTYPES: Final = frozenset(
    {"BOOL", "U8", "I8", "U16", "I16", "U32", "I32", "U64", "I64", "F16", "BF16", "C64", "F4"}
    | {"F6_E2M3", "F6_E3M2", "F8_E4M3", "F8_E5M2", "F8_E8M0", "F8_E4M3FNUZ", "F8_E5M2FNUZ"}
)
"""Valid dtypes that no model has; refused as `ErrorCode.WRONG_DTYPE` instead of malformed."""

Array: TypeAlias = npt.NDArray[np.float32] | npt.NDArray[np.float64]
Block: TypeAlias = bytes | bytearray | memoryview


class DType(StrEnum):
    """Types of tensors. No checkpoint has the narrow ones, see `quantization`, `halves` and `rounded_update`."""

    F32 = "F32"
    F64 = "F64"
    F16 = "F16"
    I8 = "I8"
    BF16 = "BF16"

    @property
    def numpy(self) -> np.dtype[Any]:
        """The little-endian NumPy type."""
        return _NUMPY_TYPES[self]

    @property
    def bytes(self) -> int:
        """Size of one element."""
        return _NUMPY_TYPES[self].itemsize


_NUMPY_TYPES: Final[Mapping[DType, np.dtype[Any]]] = {
    DType.F32: np.dtype("<f4"),
    DType.F64: np.dtype("<f8"),
    DType.F16: np.dtype("<f2"),
    DType.I8: np.dtype("i1"),
    # A record holds the bits. Unlike the type of ml_dtypes, it can be sent as a buffer, and refuses arithmetic.
    DType.BF16: np.dtype([("bfloat16", "<u2")]),
}
HALF_TYPES: Final = (DType.BF16, DType.F16)


@dataclass(frozen=True, slots=True, kw_only=True)
class TensorSpec:
    """Name, type and shape of one tensor."""

    name: str
    dtype: DType
    shape: tuple[int, ...]

    @property
    def elements(self) -> int:
        """Number of elements; 1 for a scalar."""
        return prod(self.shape)

    @property
    def nbytes(self) -> int:
        """Size of the data."""
        return self.elements * self.dtype.bytes


_NAME_DTYPE_SHAPE: Final = attrgetter("name", "dtype", "shape")


@dataclass(frozen=True, slots=True, kw_only=True)
class Placement:
    """Position of one tensor in the data section: bytes ``begin`` to ``end``."""

    spec: TensorSpec
    begin: int
    end: int


@dataclass(frozen=True, kw_only=True)
class TensorSchema:
    """The tensors of a model or an update, ordered by name; see `TensorSchema.of`.

    A *flat* index counts through all tensors in that order: if ``a`` has 6 elements, 7 is element 1 of ``b``. The
    tables below are computed once for a job, since a model may have thousands of tensors. Do not change them.
    """

    tensors: tuple[TensorSpec, ...]

    def __post_init__(self) -> None:
        names = [tensor.name for tensor in self.tensors]
        if any(first >= second for first, second in pairwise(names)):
            raise ValueError("schema: names must be unique and in order")

    @override
    def __hash__(self) -> int:
        return self.elements  # quick, and enough to tell the few schemas of a cache apart

    @classmethod
    def of(cls, tensors: Iterable[TensorSpec]) -> "TensorSchema":
        """Return the schema of tensors in any order."""
        return _schema(tuple(map(_NAME_DTYPE_SHAPE, tensors)))

    @classmethod
    def of_arrays(cls, arrays: Mapping[str, Array]) -> "TensorSchema":
        """Return the schema of arrays in memory; refuse those that are neither float32 nor float64."""
        return _schema(tuple((name, _dtype_of(name, array), tuple(array.shape)) for name, array in arrays.items()))

    @cached_property
    def elements(self) -> int:
        """Number of elements of all tensors."""
        return sum(tensor.elements for tensor in self.tensors)

    @cached_property
    def total_bytes(self) -> int:
        """Size of the data of all tensors, without the header."""
        return sum(tensor.nbytes for tensor in self.tensors)

    @cached_property
    def placements(self) -> tuple[Placement, ...]:
        """Canonical positions of the data: wide types first, so that all are aligned, then by name."""
        placements = []
        begin = 0
        for spec in sorted(self.tensors, key=lambda tensor: (-tensor.dtype.bytes, tensor.name)):
            placements.append(Placement(spec=spec, begin=begin, end=begin + spec.nbytes))
            begin += spec.nbytes
        return tuple(placements)

    @cached_property
    def specs(self) -> Mapping[str, TensorSpec]:
        """The tensors by name."""
        return {spec.name: spec for spec in self.tensors}

    @cached_property
    def bounds(self) -> tuple[int, ...]:
        """The flat index of each tensor's first element, and at last the number of elements."""
        return tuple(accumulate((spec.elements for spec in self.tensors), initial=0))

    @cached_property
    def begins(self) -> Mapping[str, int]:
        """The flat index of each tensor's first element, by name."""
        return dict(zip(self.specs, self.bounds, strict=False))

    @cached_property
    def places(self) -> Mapping[str, Placement]:
        """The `placements` by name."""
        return {placement.spec.name: placement for placement in self.placements}

    @cached_property
    def runs(self) -> tuple[TensorSpec, ...]:
        """Neighbours of one type as a single vector, named after the first. In the order of `placements`."""
        runs = []
        for dtype, neighbours in groupby(self.tensors, attrgetter("dtype")):
            specs = list(neighbours)
            runs.append(TensorSpec(name=specs[0].name, dtype=dtype, shape=(sum(spec.elements for spec in specs),)))
        return tuple(sorted(runs, key=lambda run: -run.dtype.bytes))

    def at(self, index: int) -> TensorSpec:
        """Return the tensor that has the element with a flat index."""
        return self.tensors[bisect_right(self.bounds, index) - 1]

    @cached_property
    def plain_header(self) -> bytes:
        """The `header_bytes` without metadata."""
        return _header(self._entries, {})

    @cached_property
    def _entries(self) -> bytes:
        return _entries_text(self.placements)

    def as_delta(self) -> "TensorSchema":
        """Return the schema of an update of this model: the same tensors, all in float32."""
        return self._delta

    @cached_property
    def _delta(self) -> "TensorSchema":
        return _schema(tuple((spec.name, DType.F32, spec.shape) for spec in self.tensors))


def compare_schema(expected: TensorSchema, got: TensorSchema) -> None:
    """Check that a file has exactly the expected tensors.

    Raises:
        Refusal: ``wrong-names``, ``wrong-dtype`` or ``wrong-shape``, naming the first tensor that differs.
    """
    if expected == got:
        return
    wanted = {tensor.name: tensor for tensor in expected.tensors}
    seen = {tensor.name for tensor in got.tensors}
    missing = [name for name in wanted if name not in seen]
    unknown = [name for name in seen if name not in wanted]
    if missing or unknown:
        raise Refusal(
            ErrorCode.WRONG_NAMES,
            f"{len(missing)} tensors are missing{_examples(missing)}, "
            f"{len(unknown)} are not in the model{_examples(sorted(unknown))}",
        )
    for tensor in got.tensors:
        want = wanted[tensor.name]
        if tensor.dtype is not want.dtype:
            raise Refusal(
                ErrorCode.WRONG_DTYPE, f"tensor {quote(tensor.name)} is {tensor.dtype}, expected {want.dtype}"
            )
        if tensor.shape != want.shape:
            raise Refusal(
                ErrorCode.WRONG_SHAPE,
                f"tensor {quote(tensor.name)} has shape {list(tensor.shape)}, expected {list(want.shape)}",
            )


def _examples(names: list[str]) -> str:
    return f" (such as {', '.join(quote(name) for name in names[:3])})" if names else ""


# Reading


@dataclass(frozen=True, slots=True, kw_only=True)
class Header:
    """A valid header: its `placements` cover the data section exactly."""

    schema: TensorSchema
    placements: tuple[Placement, ...]
    """The places of the tensors, in the order of their data."""
    metadata: Mapping[str, str]
    data_begin: int
    """Offset of the data section."""

    @property
    def is_canonical(self) -> bool:
        """True if the data are in the order of `TensorSchema.placements`, so that each of its runs is in one piece."""
        return self.placements == self.schema.placements

    def parts(self, begin: int, data: memoryview) -> Iterator[tuple[Placement, int, memoryview]]:
        """Divide bytes at an offset in the data section by tensor. Each part comes with its first element's index."""
        end = begin + len(data)
        first = bisect_right(self.placements, begin, key=attrgetter("end"))
        for place in islice(self.placements, first, None):
            if place.begin >= end:
                break
            start = max(begin, place.begin)
            if part := data[start - begin : place.end - begin]:
                yield place, (start - place.begin) // place.spec.dtype.bytes, part


def header_end(prefix: Block, total_bytes: int, *, max_header_bytes: int = MAX_HEADER_BYTES) -> int:
    """Return the offset of the header's end from the first 8 bytes of a file.

    Raises:
        Refusal: ``malformed-weights``: the header does not fit into the file; ``too-large``: it exceeds the limit.
    """
    if total_bytes < LENGTH_BYTES + 2 or len(prefix) < LENGTH_BYTES:  # the shortest header is "{}"
        raise _malformed(f"a safetensors file has at least {LENGTH_BYTES + 2} bytes, this one has {total_bytes}")
    length = int.from_bytes(prefix[:LENGTH_BYTES], "little")
    if length > total_bytes - LENGTH_BYTES:
        raise _malformed(
            f"the first 8 bytes announce a header of {length} bytes, but the file has only {total_bytes}; "
            "updates and models are safetensors files, nothing else"
        )
    if length > max_header_bytes:
        raise Refusal(ErrorCode.TOO_LARGE, f"the header has {length} bytes, the limit is {max_header_bytes}")
    return LENGTH_BYTES + length


def parse_header(header: Block, total_bytes: int, *, narrow: Collection[DType] = (), halves: bool = False) -> Header:
    """Validate a file's first bytes, exactly up to `header_end`, against its length.

    ``narrow`` allows further types. With ``halves``, a file that has `HALVES_KEY` may have `HALF_TYPES` instead.

    Raises:
        Refusal: ``malformed-weights``, ``wrong-dtype`` or ``too-large``.
    """
    text = bytes(header[LENGTH_BYTES:])
    data_bytes = total_bytes - len(header)
    metadata: Mapping[str, str] | None = None
    # The files of all clients and rounds differ only in their metadata. Without these, the text is in the cache.
    if leading := _LEADING_METADATA.match(text):
        metadata = _metadata(_load_json(leading[0] + b"}")[METADATA_KEY])
        text = b"{" + text[leading.end() + 1 :]
        if halves and HALVES_KEY in metadata:
            narrow = HALF_TYPES
    schema, placements, other_metadata = _parse(text.rstrip(b" "), data_bytes, tuple(narrow), halves=halves)
    if metadata is not None and other_metadata is not None:
        raise _malformed("the header has a key twice in one object")
    return Header(
        schema=schema, placements=placements, metadata=dict(metadata or other_metadata or {}), data_begin=len(header)
    )


@lru_cache(maxsize=4)
def _parse(
    text: bytes, data_bytes: int, narrow: tuple[DType, ...], *, halves: bool
) -> tuple[TensorSchema, tuple[Placement, ...], Mapping[str, str] | None]:
    entries = _load_json(text)
    metadata = _metadata(entries.pop(METADATA_KEY)) if METADATA_KEY in entries else None
    if halves and HALVES_KEY in (metadata or ()):
        narrow = HALF_TYPES
    if len(entries) > MAX_TENSORS:
        raise Refusal(ErrorCode.TOO_LARGE, f"the file has {len(entries)} tensors, the limit is {MAX_TENSORS}")
    placements = [_placement(name, entry, narrow) for name, entry in entries.items()]
    placements.sort(key=lambda placement: (placement.begin, placement.end))
    _check_tiling(placements, data_bytes)
    schema = TensorSchema.of(placement.spec for placement in placements)
    is_canonical = tuple(placements) == schema.placements  # the same objects are then compared quickly
    return schema, schema.placements if is_canonical else tuple(placements), metadata


def read_header(buffer: Block, *, halves: bool = False) -> Header:
    """Validate the header of a whole file in memory; see `parse_header`."""
    view = memoryview(buffer)
    return parse_header(view[: header_end(view, len(view))], len(view), halves=halves)


def decode(buffer: Block, *, halves: bool = False) -> tuple[dict[str, Array], Mapping[str, str]]:
    """Return arrays and metadata of a whole file in memory, or refuse it as `parse_header` does.

    The arrays are sorted by name. They are read-only views of the buffer, and may contain infinity or NaN.
    """
    view = memoryview(buffer).toreadonly()
    header = read_header(view, halves=halves)
    arrays: dict[str, Array] = {}
    for item in sorted(header.placements, key=lambda item: item.spec.name):
        data = view[header.data_begin + item.begin : header.data_begin + item.end]
        arrays[item.spec.name] = np.frombuffer(data, dtype=item.spec.dtype.numpy).reshape(item.spec.shape)
    return arrays, dict(header.metadata)


def _load_json(text: bytes) -> dict[str, Any]:
    if not text.startswith(b"{"):
        raise _malformed(f"the header starts with {text[:16]!r}, not with an opening brace")
    try:
        entries = json.loads(
            text.decode("utf-8"), object_pairs_hook=_unique, parse_constant=_refuse_float, parse_float=_refuse_float
        )
    except (ValueError, RecursionError) as error:
        raise _malformed(f"the header is not JSON: {str(error)[:200]}") from error
    assert isinstance(entries, dict)  # it starts with a brace
    return entries


def _unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    entries = dict(pairs)
    if len(entries) != len(pairs):
        raise _malformed("the header has a key twice in one object")
    return entries


def _refuse_float(text: str) -> NoReturn:
    raise _malformed(f"the header has the number {text[:40]}, only whole numbers are allowed")


def _metadata(value: Any) -> Mapping[str, str]:
    if not isinstance(value, dict) or not all(isinstance(item, str) for item in value.values()):
        raise _malformed(f"{METADATA_KEY} must map strings to strings")
    if not all(_is_text(key) and _is_text(item) for key, item in value.items()):
        raise _malformed(f"{METADATA_KEY} has text that is not UTF-8")
    return value


def _placement(name: str, entry: Any, narrow: Collection[DType]) -> Placement:
    _check_name(name)
    if not isinstance(entry, dict) or entry.keys() != {"dtype", "shape", "data_offsets"}:
        raise _malformed(f"tensor {quote(name)} must have exactly dtype, shape and data_offsets")
    spec = TensorSpec(name=name, dtype=_dtype(name, entry["dtype"], narrow), shape=_shape(name, entry["shape"]))
    offsets = entry["data_offsets"]
    if not _are_counts(offsets) or len(offsets) != 2 or offsets[1] - offsets[0] != spec.nbytes:
        raise _malformed(
            f"tensor {quote(name)}: data_offsets {quote(offsets)} are not those of {spec.dtype} {list(spec.shape)}, "
            f"which has {spec.nbytes} bytes"
        )
    return Placement(spec=spec, begin=offsets[0], end=offsets[1])


def _dtype(name: str, value: Any, narrow: Collection[DType]) -> DType:
    if value in (DType.F32, DType.F64, *narrow):
        return DType(value)
    if isinstance(value, str) and value in OTHER_DTYPES:
        raise _wrong_dtype(name, value)
    raise _malformed(f"tensor {quote(name)} has the unknown dtype {quote(value)}")


def _shape(name: str, value: Any) -> tuple[int, ...]:
    if not _are_counts(value) or len(value) > MAX_RANK:
        raise _malformed(f"tensor {quote(name)}: shape {quote(value)} is not a list of at most {MAX_RANK} sizes")
    size = DType.F64.bytes  # the widest type
    for length in value:
        size *= max(length, 1)  # an empty axis must not hide a huge one
        if size > MAX_TENSOR_BYTES:
            raise _malformed(f"tensor {quote(name)}: shape {quote(value)} is larger than any file")
    return tuple(value)


def _are_counts(value: Any) -> bool:
    """Return whether a value is a list of integers >= 0; JSON's booleans are integers in Python, but not here."""
    return isinstance(value, list) and all(type(item) is int and item >= 0 for item in value)


def _check_tiling(placements: list[Placement], data_bytes: int) -> None:
    """Refuse sorted placements unless they cover the data without gaps or overlaps."""
    position = 0
    for placement in placements:
        if placement.begin != position:
            kind = "overlaps the one before" if placement.begin < position else "leaves unused bytes before it"
            raise _malformed(
                f"tensor {quote(placement.spec.name)} begins at {quote(placement.begin)}, not at {position}: it {kind}"
            )
        position = placement.end
    if position != data_bytes:
        raise _malformed(f"the header describes {position} bytes of data, the file has {data_bytes}")


# Writing


def header_bytes(schema: TensorSchema, metadata: Mapping[str, str] | None = None) -> bytes:
    """Return the canonical first bytes of a file: length, header, padding with spaces to 8 bytes.

    The same schema and metadata always give the same bytes; the data follow in the order of `TensorSchema.placements`.

    Raises:
        Refusal: ``malformed-weights``: a name is too long, not UTF-8 or ``__metadata__``.
    """
    return _header(schema._entries, metadata) if metadata else schema.plain_header  # noqa: SLF001 - its cache


def header_for(placements: Iterable[Placement], metadata: Mapping[str, str]) -> bytes:
    """Return the first bytes of a file whose data have any order; see `header_bytes`."""
    return _header(_entries_text(placements), metadata)


def _header(entries: bytes, metadata: Mapping[str, str]) -> bytes:
    leading = _members({METADATA_KEY: dict(sorted(metadata.items()))}) if metadata else b""
    text = b"{%b}" % b",".join(filter(None, (leading, entries)))
    text += b" " * (-len(text) % ALIGNMENT)
    return len(text).to_bytes(LENGTH_BYTES, "little") + text


def _entries_text(placements: Iterable[Placement]) -> bytes:
    entries = {}
    for placement in placements:
        _check_name(placement.spec.name)
        entries[placement.spec.name] = {
            "dtype": placement.spec.dtype.value,
            "shape": list(placement.spec.shape),
            "data_offsets": [placement.begin, placement.end],
        }
    return _members(entries)


def _members(entries: Mapping[str, Any]) -> bytes:
    """Return a JSON object without its braces."""
    return json.dumps(entries, separators=(",", ":"), ensure_ascii=False)[1:-1].encode()


def encode_chunks(arrays: Mapping[str, Array], metadata: Mapping[str, str] | None = None) -> Iterator[memoryview]:
    """Write the canonical file in blocks, without copying arrays that are contiguous and little-endian.

    Arrays of `HALF_TYPES` need `HALVES_KEY` in the metadata.

    Raises:
        Refusal: ``wrong-dtype``: an array is neither float32 nor float64; ``malformed-weights``: see `header_bytes`.
    """
    halves = HALVES_KEY in (metadata or ())
    types = {name: (halves and half_type(array)) or _dtype_of(name, array) for name, array in arrays.items()}
    schema = _schema(tuple((name, types[name], tuple(array.shape)) for name, array in arrays.items()))
    yield memoryview(header_bytes(schema, metadata))
    for placement in schema.placements:
        data = np.ascontiguousarray(arrays[placement.spec.name], dtype=placement.spec.dtype.numpy)
        view = data.reshape(-1).view(np.uint8).data.toreadonly()
        for begin in range(0, len(view), BLOCK_BYTES):
            yield view[begin : begin + BLOCK_BYTES]


def encode(arrays: Mapping[str, Array], metadata: Mapping[str, str] | None = None) -> bytes:
    """Return the canonical file in one piece; see `encode_chunks`."""
    return b"".join(encode_chunks(arrays, metadata))


@lru_cache(maxsize=16)  # all files of one model share a schema, and so its cached properties
def _schema(tensors: tuple[tuple[str, DType, tuple[int, ...]], ...]) -> TensorSchema:
    specs = (TensorSpec(name=name, dtype=dtype, shape=shape) for name, dtype, shape in tensors)
    return TensorSchema(tensors=tuple(sorted(specs, key=lambda tensor: tensor.name)))


def half_type(array: npt.NDArray[Any]) -> DType | None:
    """Return the type of an array if it is one of `HALF_TYPES`."""
    if array.dtype.itemsize != 2:
        return None
    return next((dtype for dtype in HALF_TYPES if array.dtype == dtype.numpy), None)


def _dtype_of(name: str, array: Array) -> DType:
    if array.dtype.kind == "f" and array.dtype.itemsize in {4, 8}:
        return DType.F32 if array.dtype.itemsize == 4 else DType.F64
    raise _wrong_dtype(name, str(array.dtype))


def _check_name(name: str) -> None:
    if name == METADATA_KEY or len(name) > MAX_NAME_CHARACTERS or not _is_text(name):
        raise _malformed(
            f"tensor name {quote(name)} is reserved, longer than {MAX_NAME_CHARACTERS} characters or not UTF-8"
        )


def _is_text(name: str) -> bool:
    """Return whether a string can be written as UTF-8: JSON can escape half a surrogate pair."""
    try:
        name.encode()
    except UnicodeEncodeError:
        return False
    return True


def _wrong_dtype(name: str, seen: str) -> Refusal:
    return Refusal(
        ErrorCode.WRONG_DTYPE,
        f"tensor {quote(name)} is {seen}; models are F32 or F64: keep integer, half and boolean tensors, "
        "such as counters, in the client, or convert them to F32",
    )


def _malformed(detail: str) -> Refusal:
    return Refusal(ErrorCode.MALFORMED_WEIGHTS, detail)


class Digest:
    """Incremental digest, by default of a checkpoint; other threads run while it processes a large block."""

    def __init__(self, algorithm: Literal["sha256", "xxh3-128"] = "sha256") -> None:
        self._prefix = algorithm
        self._hasher = hashlib.sha256(usedforsecurity=False) if algorithm == "sha256" else xxhash.xxh3_128()

    def update(self, block: Block) -> None:
        """Add the next bytes."""
        self._hasher.update(block)

    def digest(self) -> str:
        """Return the digest of all bytes so far, with its prefix."""
        return f"{self._prefix}:{self._hasher.hexdigest()}"


def xxh3_of(data: Iterable[Block] | Block) -> str:
    """Return the ``xxh3-128:…`` of bytes, or of consecutive blocks of bytes."""
    digest = Digest("xxh3-128")
    blocks: Iterable[Block] = [data] if isinstance(data, Block) else data
    for block in blocks:
        digest.update(block)
    return digest.digest()


def sha256_of(data: Block | Path) -> str:
    """Return the ``sha256:…`` of bytes or of a file."""
    if not isinstance(data, Path):
        return f"sha256:{hashlib.sha256(data).hexdigest()}"
    with data.open("rb") as file:
        return f"sha256:{hashlib.file_digest(file, 'sha256').hexdigest()}"
