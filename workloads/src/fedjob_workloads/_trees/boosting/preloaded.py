"""Start Numba as a side effect of this import, by running the kernels that all boosted trees need on empty arrays.

A local run imports this module before it forks its processes, so none of them loads or compiles these kernels again.
"""

import numpy as np

from fedjob_workloads._trees.boosting.running import compiled

# The types are those of a real call, since Numba compiles a kernel for each combination of them.
_NO_ROWS = np.empty(0, np.uint32)
_NO_BINS = np.empty(0, np.uint8)
_NO_VALUES = np.empty(0, np.float32)
_NO_MARGINS = np.empty(0)
_NO_SUMS = np.empty(0, np.int64)
_NO_PAIRS = np.empty((0, 2), np.int64)
compiled().find_bins(_NO_VALUES, _NO_VALUES, 0, _NO_BINS)
compiled().add_rows(_NO_BINS.reshape(0, 4), _NO_PAIRS, _NO_ROWS, _NO_SUMS, _NO_PAIRS, _NO_SUMS)
compiled().divide(_NO_ROWS, _NO_BINS, _NO_BINS, _NO_ROWS)
compiled().add_leaves(_NO_ROWS, _NO_BINS, _NO_BINS, 0.0, 0.0, _NO_MARGINS)
