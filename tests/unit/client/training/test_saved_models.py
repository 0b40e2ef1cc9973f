"""A saved model is read as the safetensors library reads it, which the client replaces to avoid a copy."""

import numpy as np
import pytest
import safetensors
from hypothesis import given
from hypothesis import strategies as st
from hypothesis.extra import numpy as hnp
from safetensors.numpy import load, save

from fedjob_client._training.saved_models import decode_saved
from fedjob_protocol._codes.errors import Refusal

TYPES = st.sampled_from(
    [np.dtype(name) for name in ["?", "u1", "i1", "u2", "i2", "u4", "i4", "u8", "i8", "f2", "f4", "f8"]]
)
ARRAYS = hnp.arrays(TYPES, hnp.array_shapes(min_dims=0, max_dims=3, min_side=0, max_side=3))
NAMES = st.text(min_size=1, max_size=5)
FILES = st.builds(save, st.dictionaries(NAMES, ARRAYS, min_size=1, max_size=5), st.none() | st.just({"format": "pt"}))


def described(arrays):
    return {name: (array.dtype, array.shape, array.tobytes()) for name, array in arrays.items()}


@given(FILES)
def test_a_file_of_the_library_gives_its_arrays(file):
    assert described(decode_saved(file)) == described(load(file))


@given(FILES, st.integers(1, 9), st.booleans())
def test_a_file_of_another_length_is_refused_as_by_the_library(file, count, is_longer):
    changed = file + bytes(count) if is_longer else file[:-count]
    with pytest.raises(safetensors.SafetensorError):
        load(changed)
    with pytest.raises(Refusal):
        decode_saved(changed)
