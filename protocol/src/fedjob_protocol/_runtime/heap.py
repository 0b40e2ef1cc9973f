"""Return freed memory to the system before a large allocation.

glibc keeps freed blocks of up to 32 MB, such as the tensors of the last update, and cannot use them for a larger one or
for another thread.
"""

import ctypes
import sys
from typing import Final

LARGE_BYTES: Final = 64 << 20
"""The smallest need for which free memory is returned. For less, touching the pages again would cost too much."""


def make_room(needed_bytes: int) -> None:
    """Release the free pages of all heaps, if that many bytes are about to be allocated and the C library can."""
    if needed_bytes >= LARGE_BYTES and sys.platform == "linux":
        trim = getattr(ctypes.CDLL(None), "malloc_trim", None)  # musl has none
        if trim is not None:
            trim(ctypes.c_size_t(0))
