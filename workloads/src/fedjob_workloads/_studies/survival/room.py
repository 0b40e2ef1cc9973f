"""Tell whether one upload can hold a task's first sums. Those by time grow with the number of different times."""

import numpy as np

from fedjob_protocol._steps.layout import MAX_EXACT
from fedjob_workloads._studies.rounds.task import Task


def fits_into_upload(task: Task) -> bool:
    """Return whether the sites can be asked for the task."""
    return bool(sum(np.prod(total.shape) for total in task.ask(memory={}).values()) <= MAX_EXACT)
