"""Choose the inner loops of the sums: NumPy's, or for large models those compiled by Numba.

Both kinds of loops give the same bits. Importing Numba takes about a second of processor time, which jobs with small
models save.
"""

import logging
import os
import threading
from typing import Final

from fedjob_protocol._numerics.accumulator import Kernels, NumpyKernels
from fedjob_protocol._runtime.process import NUMBA_CACHE_VARIABLE
from fedjob_protocol._runtime.user import compiled_code_folder

SMALL_MODEL_BYTES: Final = 1 << 20
"""Below this size of an update the speed of NumPy is good enough."""
_log = logging.getLogger(__name__)


class KernelChoice:
    """The kernels to use; switches to Numba when it is ready. ``current`` may be read in any thread."""

    def __init__(self) -> None:
        self.current: Kernels = NumpyKernels()
        self._warming: threading.Thread | None = None

    def prepare(self, update_bytes: int) -> None:
        """Compile in the background if updates of this size are worth it."""
        if update_bytes >= SMALL_MODEL_BYTES and self._warming is None:
            self._warming = threading.Thread(target=self._warm, name="compile-kernels", daemon=True)
            self._warming.start()

    def _warm(self) -> None:
        if NUMBA_CACHE_VARIABLE not in os.environ:
            os.environ[NUMBA_CACHE_VARIABLE] = str(compiled_code_folder(os.environ))
        try:
            from fedjob_aggregator._aggregation import kernels  # noqa: PLC0415 - compiles; not needed for small models

            self.current = kernels  # the module's functions have the interface of Kernels
        except (ImportError, OSError, RuntimeError) as error:
            _log.warning("compiled kernels are not available, using NumPy, which is ten times slower: %s", error)
