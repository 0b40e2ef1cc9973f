"""Remember why the trainings of this process may give other bits when they are repeated.

`fedjob_client.torch.reproducible` notes the causes, and each training's report says whether there are any. They are
kept for the life of the process, since PyTorch tells some of them only once.
"""

import logging

_causes: set[str] = set()

_log = logging.getLogger(__name__)


def note(cause: str) -> None:
    """Remember a cause, and log it if it is new."""
    if cause not in _causes:
        _causes.add(cause)
        _log.warning("the training is not reproducible: %s", cause)


def causes() -> list[str]:
    """Return the causes so far."""
    return sorted(_causes)
