"""The request and the response with which a local run measures a client's memory.

The command line starts one client process to measure it. From the result, it decides how many clients have to share a
process. *Ranks* are the further processes of a client with several GPUs.
"""

from typing import Final

from fedjob_protocol.config import ClientConfig
from fedjob_protocol.training import TrainingConfig
from fedjob_protocol.wire import Message

CONTEXT_BYTES: Final = 500 * 10**6
"""Assumed for the context of a process on a GPU, which PyTorch does not count."""


class NeedQuestion(Message):
    """A client to measure."""

    config: ClientConfig
    training: TrainingConfig
    gpus: int
    libraries: tuple[str, ...]
    """Modules whose memory does not count, since all clients share it or the caller adds it."""


class Need(Message):
    """The memory of one client process, with its further ranks."""

    peak_bytes: int
    resting_bytes: int
    """The memory that it keeps between its trainings."""
    gpu_bytes: int = 0
    """The memory on each GPU that it uses."""
    gpus: int = 1
    can_share: bool = True
    """False if its trainer refuses to share a process."""
