"""Read a model that another program has saved as safetensors, and convert it to the types of a trainer's model.

A job may start from such a file with ``model.initFrom``. Unlike a job's own checkpoints, it can have many types.
"""

import json
from collections.abc import Mapping
from typing import Any, Final

import numpy as np
from pydantic import NonNegativeInt, TypeAdapter
from typing_extensions import TypedDict

from fedjob_client._remote.pieces import mapped
from fedjob_client._remote.shared_memory import private_room
from fedjob_client.trainer import Params
from fedjob_protocol._codes.errors import ErrorCode, Refusal, quote
from fedjob_protocol._numerics.halves import widened
from fedjob_protocol._numerics.state_dict import as_floats
from fedjob_protocol._numerics.tensors import LENGTH_BYTES, METADATA_KEY, Block, DType, header_end

TYPES: Final[Mapping[str, Any]] = {
    "BF16": DType.BF16.numpy,
    "BOOL": "?",
    "C64": "<c8",
    "F16": "<f2",
    "F32": "<f4",
    "F64": "<f8",
    "I8": "<i1",
    "I16": "<i2",
    "I32": "<i4",
    "I64": "<i8",
    "U8": "<u1",
    "U16": "<u2",
    "U32": "<u4",
    "U64": "<u8",
}
"""NumPy's type for each one of safetensors."""
COUNTER: Final = "num_batches_tracked"
"""Ending of the name of BatchNorm's counter, which most trainers leave out of their model."""


class _Entry(TypedDict):
    dtype: str
    shape: list[NonNegativeInt]
    data_offsets: tuple[NonNegativeInt, NonNegativeInt]


def decode_saved(data: Block) -> Params:
    """Return the tensors of a file in their own types, bfloat16 as float32; raise `Refusal` if that is not possible."""
    try:
        arrays = _views(memoryview(data).toreadonly())
    except ValueError as error:
        raise Refusal(ErrorCode.MALFORMED_WEIGHTS, f"not a valid safetensors file: {str(error)[:200]}") from error
    halves = {name: array for name, array in arrays.items() if array.dtype == DType.BF16.numpy}
    return arrays | _converted(halves, dict.fromkeys(halves, np.dtype(np.float32)))


def _views(file: memoryview) -> Params:
    """Return the tensors without a copy, which the safetensors library would make. Raises `ValueError`."""
    position = begin = header_end(file, len(file))
    entries = json.loads(bytes(file[LENGTH_BYTES:begin]))
    entries.pop(METADATA_KEY, None)
    checked = TypeAdapter(dict[str, _Entry]).validate_python(entries)
    arrays = {}
    for name, entry in sorted(checked.items(), key=lambda item: item[1]["data_offsets"]):
        if entry["dtype"] not in TYPES:
            detail = f"tensor {quote(name)} is {entry['dtype'][:20]}; save it as F16, BF16 or F32"
            raise Refusal(ErrorCode.WRONG_DTYPE, detail)
        first, end = (begin + offset for offset in entry["data_offsets"])
        if not position == first <= end <= len(file):
            raise ValueError(f"tensor {quote(name)} does not follow the one before, or is cut off")
        arrays[name] = np.frombuffer(file[first:end], TYPES[entry["dtype"]]).reshape(entry["shape"])
        position = end
    if position != len(file):
        raise ValueError("it has bytes after its last tensor")
    return arrays


def in_types_of(own: Params, saved: Params) -> Params:
    """Convert saved tensors to the types of the trainer's ``own`` model, as PyTorch does when it loads them."""
    arrays = {name: array for name, array in saved.items() if name in own or not name.endswith(COUNTER)}
    arrays |= {name: as_floats(array) for name, array in arrays.items() if array.dtype.kind != "f" or name not in own}
    types = {name: own[name].dtype for name, array in arrays.items() if name in own and own[name].dtype != array.dtype}
    with np.errstate(over="ignore"):  # the caller refuses values that are not finite
        return arrays | _converted(arrays, types)


def _converted(arrays: Params, types: Mapping[str, np.dtype[Any]]) -> Params:
    """Return some of the arrays in other types, on disk if the model is kept there."""
    room = private_room(sum(arrays[name].size * dtype.itemsize for name, dtype in types.items()), len(types))
    return {name: mapped(widened, (arrays[name],), dtype, room) for name, dtype in types.items()}
