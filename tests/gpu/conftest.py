"""The tests of this folder run on a GPU, or with NUMBA_ENABLE_CUDASIM=1 in Numba's simulator, at small sizes.

Numba reads that variable on import, so they run in a separate pytest process: `make test-gpu`,
and part of `make test-integration`.
Without either, one test remains, which skips, or fails if FEDJOB_REQUIRE_GPU is set.
"""

import os
from pathlib import Path

from fedjob_client._cuda.choice import check_gpu
from fedjob_client.errors import GpuUnavailableError

SIMULATED = os.environ.get("NUMBA_ENABLE_CUDASIM") == "1"
os.environ.setdefault("NUMBA_CUDA_LOW_OCCUPANCY_WARNINGS", "0")  # small problems are meant to be small
MISSING = None
"""Why the tests of this folder cannot run."""
try:
    check_gpu()
except GpuUnavailableError as error:
    MISSING = str(error)
ALWAYS_COLLECTED = "test_machine.py"
HERE = Path(__file__).parent
collect_ignore_glob = [path.name for path in HERE.glob("test_*.py") if path.name != ALWAYS_COLLECTED] if MISSING else []
