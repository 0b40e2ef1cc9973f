"""Keep Python's garbage collector from slowing down a start.

Imports create a few hundred thousand objects that all stay. The collector would search them again and again.
"""

import gc
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def collector_paused() -> Iterator[None]:
    """Collect no cycles during a block of imports. A collector that was off stays off."""
    was_enabled = gc.isenabled()
    if was_enabled:  # otherwise another thread may be about to turn it on again
        gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()
