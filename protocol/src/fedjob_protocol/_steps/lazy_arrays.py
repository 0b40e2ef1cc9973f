"""Place computed blocks among the tensors of a file, and round them to their stored type."""

from collections.abc import Mapping

import numpy as np

from fedjob_protocol._numerics.tensors import Array, TensorSchema, TensorSpec
from fedjob_protocol.algorithms._interface import AlgorithmError
from fedjob_protocol.algorithms._tensors import BLOCK_ELEMENTS, Tensors, as_floats

__all__ = ["BLOCK_ELEMENTS", "Tensors", "as_floats", "flat_begins", "narrowed", "narrowed_range"]


def flat_begins(schema: TensorSchema) -> Mapping[str, int]:
    """Return the index of the first element of each tensor, counted over all tensors in order of their names."""
    return schema.begins


def narrowed(spec: TensorSpec, wide: Array) -> Array:
    """Round values to the type of their tensor; raise `AlgorithmError` if one is not finite in that type."""
    return narrowed_range(TensorSchema(tensors=(spec,)), spec.name, 0, wide)


def narrowed_range(schema: TensorSchema, name: str, begin: int, wide: Array) -> Array:
    """Do the same for a range from an element of ``name`` on, which may go on into neighbours of its type."""
    dtype = schema.specs[name].dtype
    with np.errstate(over="ignore"):  # checked below
        result: Array = wide.astype(dtype.numpy)
    is_finite = np.isfinite(result)
    if not is_finite.all():
        culprit = schema.at(schema.begins[name] + begin + int(is_finite.argmin()))
        raise AlgorithmError(f"the next value of {culprit.name!r} is not finite in {dtype}")
    return result
