"""Importing this starts Numba, which takes over a second. Processes that are forked afterwards need not repeat that."""

import numpy as np

from fedjob_workloads._trees.boosting.running import compiled

compiled().divide(*(np.empty(0, kind) for kind in (np.uint32, np.uint8, np.uint8, np.uint32)))
