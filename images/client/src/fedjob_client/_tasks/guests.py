"""Check a guest: a client that this host trains for another host of its group."""

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._training.training import announced_examples
from fedjob_client.errors import DataError
from fedjob_protocol._steps.api import StepTask


def check_guest(job: Loaded, task: StepTask) -> None:
    """Raise `DataError` if a guest has another number of examples here than its own host has counted."""
    expected = task.guests.get(job.config.index) if task.guests else None
    if expected is None or job.table is not None:  # a table was counted before the survey's rules applied
        return
    found = announced_examples(job.trainer)
    if found != expected:
        raise DataError(
            f"client {job.config.index} has {expected} examples at its own worker, but {found} at another; give all "
            "workers of the group the same data, or set `stateless: false` for it"
        )
