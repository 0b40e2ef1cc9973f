"""Start Numba as a side effect of this import, by running one kernel of boosted trees on empty arrays.

That takes over a second. A local run imports this module before it forks its processes, so none of them repeats it.
"""

import numpy as np

from fedjob_workloads._trees.boosting.running import compiled

# The types are those of a real call, since Numba compiles a kernel for each combination of them.
_NO_ROWS = np.empty(0, np.uint32)
_NO_BINS = np.empty(0, np.uint8)
compiled().divide(_NO_ROWS, _NO_BINS, _NO_BINS, _NO_ROWS)
