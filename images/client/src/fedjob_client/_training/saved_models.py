"""Read a model that another program has saved as safetensors, and convert it to the types of a trainer's model.

A job may start from such a file with ``model.initFrom``. Unlike a job's own checkpoints, it can have many types.
"""

from typing import Final

import numpy as np
import safetensors

from fedjob_client.trainer import Array, Params
from fedjob_protocol._codes.errors import ErrorCode, Refusal, quote
from fedjob_protocol._numerics.halves import widened
from fedjob_protocol._numerics.state_dict import as_floats
from fedjob_protocol._numerics.tensors import Block, DType

TYPES: Final = {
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


def decode_saved(data: Block) -> Params:
    """Return the tensors of a file in their own types, bfloat16 as float32; raise `Refusal` if that is not possible."""
    try:
        tensors = safetensors.deserialize(bytes(data))  # type: ignore[no-untyped-call]
        return {name: _array(name, item["dtype"], item["data"]).reshape(item["shape"]) for name, item in tensors}
    except (safetensors.SafetensorError, ValueError) as error:
        raise Refusal(ErrorCode.MALFORMED_WEIGHTS, f"not a valid safetensors file: {str(error)[:200]}") from error


def _array(name: str, dtype: str, data: bytes) -> Array:
    if dtype == "BF16":
        return widened(np.frombuffer(data, DType.BF16.numpy))
    if dtype not in TYPES:
        raise Refusal(ErrorCode.WRONG_DTYPE, f"tensor {quote(name)} is {dtype}; save it as F16, BF16 or F32")
    return np.frombuffer(data, TYPES[dtype])


def in_types_of(own: Params, saved: Params) -> Params:
    """Convert saved tensors to the types of the trainer's ``own`` model, as PyTorch does when it loads them."""
    unused_counters = {name for name in saved if name.endswith(COUNTER) and name not in own}
    arrays = {name: as_floats(array) for name, array in saved.items() if name not in unused_counters}
    with np.errstate(over="ignore"):  # the caller refuses values that are not finite
        for name, array in arrays.items():
            if name in own:
                arrays[name] = array.astype(own[name].dtype, copy=False)
    return arrays
