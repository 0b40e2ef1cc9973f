"""Copy a model's arrays on their way to and from a trainer only if the trainer could tell the difference.

A user's ``train`` may change the arrays that it is given, and may keep those that it returns. Copying both ways is
safe, but a large model then needs several times its size in memory. The code that calls a trainer uses `lent` for the
argument, and `is_unshared` to learn whether it may overwrite a result.
"""

import sys
import weakref
from typing import Final

import numpy as np

from fedjob_client._adapter import Method, adapter_of
from fedjob_client._remote.shared_memory import is_on_disk, is_shared
from fedjob_client._training.wrappers import inner_trainer, script_of
from fedjob_client.trainer import Params, Trainer
from fedjob_protocol._numerics.halves import widened
from fedjob_protocol._numerics.packed_arrays import PackedArrays

SMALL_ELEMENTS: Final = 1 << 16
"""Arrays up to this size are simply copied."""


def lent(trainer: Trainer, params: Params, method: Method) -> Params:
    """Return the argument of a trainer's method: a copy, unless the method is one of ours that only reads it."""
    if method in adapter_of(inner_trainer(trainer)).only_reads:
        return params.copy() if isinstance(params, PackedArrays) and script_of(trainer) else dict(params)
    return {name: np.array(widened(array)) for name, array in params.items()}


def is_unshared(arrays: Params, name: str) -> bool:
    """Return whether a large array's memory can be reached only through this dict, so that it may be overwritten.

    NumPy reuses temporary arrays by the same test. Every view, and every tensor on the memory, refers to its owner.
    """
    if arrays[name].flags.writeable and is_shared(arrays[name]):  # a script's result, which it does not keep
        return True
    # The array gets no variable here, since that would be one more reference.
    if arrays[name].size <= SMALL_ELEMENTS:
        return False
    if not (arrays[name].flags.owndata and arrays[name].flags.writeable):
        return False
    # The count of an array that only a dict holds differs between versions of Python, so compare with such an array.
    alone = {name: np.empty(0)}
    has_one_reference = sys.getrefcount(arrays[name]) == sys.getrefcount(alone[name])
    return has_one_reference and not weakref.getweakrefcount(arrays[name])


def make_own(arrays: Params) -> None:
    """Replace the arrays that a trainer may still change with copies, one by one."""
    for name in arrays:
        if not is_on_disk(arrays[name]) and not is_unshared(arrays, name):  # a script changes no slot later
            arrays[name] = np.array(arrays[name])
