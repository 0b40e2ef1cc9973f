"""Read a model that another program has saved as safetensors, and fit it to a trainer's."""

from typing import Final

import numpy as np
import safetensors

from fedjob_client.trainer import Array, Params
from fedjob_protocol._codes.errors import ErrorCode, Refusal, quote
from fedjob_protocol._numerics.state_dict import as_floats
from fedjob_protocol._numerics.tensors import Block

TYPES: Final = {
    "BOOL": "?",
    "C64": "<c8",
    **{f"F{8 * size}": f"<f{size}" for size in (2, 4, 8)},
    **{f"{kind.upper()}{8 * size}": f"<{kind}{size}" for kind in "iu" for size in (1, 2, 4, 8)},
}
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
    if dtype == "BF16":  # the upper half of a float32
        return (np.frombuffer(data, "<u2").astype(np.uint32) << 16).view(np.float32)
    if dtype not in TYPES:
        raise Refusal(ErrorCode.WRONG_DTYPE, f"tensor {quote(name)} is {dtype}; save it as F16, BF16 or F32")
    return np.frombuffer(data, TYPES[dtype])


def in_types_of(own: Params, saved: Params) -> Params:
    """Convert saved tensors to the types of a trainer's model, as PyTorch does when it loads them."""
    arrays = {name: as_floats(array) for name, array in saved.items() if name in own or not name.endswith(COUNTER)}
    with np.errstate(over="ignore"):  # the caller refuses values that are not finite
        return {name: array.astype(own.get(name, array).dtype, copy=False) for name, array in arrays.items()}
