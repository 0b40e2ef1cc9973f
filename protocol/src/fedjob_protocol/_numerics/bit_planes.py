"""Pack unsigned integers into as many bits each as they need.

A *plane* has one bit of every value, eight to a byte, and the planes follow one another from the lowest bit on. With
two bits, the values 1, 2 and 3 become the planes ``101`` and ``011``, each padded to a byte. Eight bits stay bytes.
"""

from typing import Any, TypeAlias

import numpy as np
import numpy.typing as npt

Unsigned: TypeAlias = npt.NDArray[np.unsignedinteger[Any]]


def container(bits: int) -> np.dtype[np.unsignedinteger[Any]]:
    """Return the smallest unsigned type with at least so many bits."""
    return np.min_scalar_type((1 << bits) - 1)


def packed_bytes(count: int, bits: int) -> int:
    """Return the length of so many packed values."""
    return bits * -(-count // 8) if bits != 8 else count


def packed(values: Unsigned, bits: int) -> npt.NDArray[np.uint8]:
    """Return the lowest bits of flat values, which have the type `container`."""
    if bits == 8:
        return values.view(np.uint8)
    # NumPy is fast only with bytes, and takes each that is not zero for a 1.
    octets = [values] if bits < 8 else [(values >> shift).astype(np.uint8) for shift in range(0, bits, 8)]
    return np.concatenate([np.packbits(octets[bit // 8] & (1 << bit % 8)) for bit in range(bits)])


def unpacked(data: bytes | memoryview, count: int, bits: int) -> Unsigned:
    """Return so many values, in memory of their own."""
    planes = np.frombuffer(data, np.uint8)
    if bits == 8:
        return planes.copy()
    values = np.zeros(count, container(bits))
    for plane in planes.reshape(bits, -1)[::-1]:
        values += values  # shifts by one bit, and is faster than NumPy's shift
        values |= np.unpackbits(plane, count=count)
    return values
