"""Integers in as many bits as they need."""

import numpy as np
import pytest

from fedjob_protocol._numerics.bit_planes import container, packed, packed_bytes, unpacked


@pytest.mark.parametrize("bits", [1, 2, 3, 4, 7, 8, 9, 11, 16, 17, 22])
@pytest.mark.parametrize("count", [1, 8, 1001])
def test_the_lowest_bits_come_back(bits, count):
    dtype = container(bits)
    values = np.random.default_rng(bits).integers(0, np.iinfo(dtype).max, count, dtype, endpoint=True)
    data = packed(values, bits).tobytes()
    assert len(data) == packed_bytes(count, bits) < (count + 8) * bits / 8
    assert unpacked(data, count, bits).tolist() == [value % 2**bits for value in values.tolist()]


def test_the_planes_begin_with_the_lowest_bit():
    assert packed(np.array([1, 2, 3], np.uint8), 2).tolist() == [0b10100000, 0b01100000]
