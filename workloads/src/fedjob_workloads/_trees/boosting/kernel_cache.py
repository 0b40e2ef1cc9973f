"""Load compiled kernels from Numba's cache without preparing its compiler.

Before Numba looks into its cache, it imports its implementations of Python and NumPy, and with them SciPy's linear
algebra. That takes about a second. A kernel of plain loops needs none of it once it is compiled, and if the cache lacks
a kernel, the compiler prepares itself.
"""

from typing import Any, Final

import numba

_LAST_KNOWN: Final = (0, 68)
"""The last version of Numba whose private cache is known to work like this. Later ones load kernels their own way."""


def load_directly(dispatcher: Any) -> None:
    """Make a cached kernel skip the preparation. It must call none of Numba's libraries, such as BLAS."""
    if numba.version_info.short > _LAST_KNOWN or not hasattr(dispatcher, "_cache"):  # NUMBA_DISABLE_JIT leaves none
        return
    from numba.core.runtime import rtsys  # noqa: PLC0415 - private, so a later version may lack it

    runtime: Any = rtsys
    cache = dispatcher._cache  # noqa: SLF001 - Numba has no option for this

    def load(signature: Any, context: Any) -> Any:
        runtime.initialize(context)  # kernels link to its counting of references
        with cache._guard_against_spurious_io_errors():  # noqa: SLF001 - as above
            return cache._load_overload(signature, context)  # noqa: SLF001 - as above

    cache.load_overload = load
