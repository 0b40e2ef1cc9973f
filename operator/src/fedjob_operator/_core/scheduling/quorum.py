"""Read from a job's status whether it waits because too few clients are left for a round.

The planning of pods asks this, since a job that waits for long gives its GPUs to others.
"""

from fedjob_operator._api.status import Condition, FederatedJobStatus
from fedjob_operator._api.types import ConditionType
from fedjob_protocol._codes.reasons import NO_QUORUM


def quorum_loss(status: FederatedJobStatus) -> Condition | None:
    """Return the condition Progressing if the job waits because it has too few clients."""
    progress = status.condition(ConditionType.PROGRESSING)
    if progress is None or progress.reason not in NO_QUORUM or status.holds(ConditionType.PROGRESSING):
        return None
    return progress
