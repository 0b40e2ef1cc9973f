"""Names of release 0.2.0, for code that still imports them.

In that release only hosts had a *keeper* store each trainer's state between rounds.
"""

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from typing_extensions import override

from fedjob_client._lifecycle.keeper import StateKeeper, StateSettings
from fedjob_client._lifecycle.profile import TrainerProfile
from fedjob_client._lifecycle.trainer_cache import TrainerCache
from fedjob_client._training.personal import Personal
from fedjob_client.trainer import Trainer

Observations = TrainerProfile
Spare = TrainerCache


class Keeper(StateKeeper):
    """The keeper of a host's client, which raises if the state cannot be stored."""

    def __init__(self, index: int, folder: Path | None, observations: TrainerProfile) -> None:
        # With a folder for its state, the trainer is dropped from memory between calls.
        super().__init__(index, observations, StateSettings(folder=folder, is_dropped=folder is not None))

    @override
    def create(self, make: Callable[[], Trainer]) -> Trainer:
        return super().create(partial(self.construct, make))

    @override
    def store(self) -> None:
        super().store()
        if self.problem:
            raise self.problem


def unwrapped(trainer: Trainer) -> Any:
    """Return a trainer without the wrapper for personal layers, which stores them itself."""
    return trainer.inner if isinstance(trainer, Personal) else trainer
