"""Start Numba as a side effect of this import, by running one kernel of boosted trees on empty arrays.

That takes over a second. A local run imports this module before it forks its processes, so none of them repeats it.
"""

import numpy as np

from fedjob_workloads._trees.boosting.running import compiled

compiled().divide(*(np.empty(0, kind) for kind in (np.uint32, np.uint8, np.uint8, np.uint32)))
