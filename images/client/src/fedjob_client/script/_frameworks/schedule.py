"""Check that a round fits into the length that a script has planned for its training."""

import math
from dataclasses import dataclass
from typing import Literal

from fedjob_client.errors import _MisuseError
from fedjob_protocol.training import TrainingSettings


@dataclass(frozen=True, slots=True, kw_only=True)
class Horizon:
    """The end of a script's schedule, and how far the training has come."""

    unit: Literal["steps", "epochs"]
    length: int
    used: int
    setting: str
    """The argument of the library's trainer that sets the length."""

    def rounds_left(self, config: TrainingSettings, steps_per_epoch: int) -> int:
        """Return the number of whole rounds until the end."""
        return max(self.length - self.used, 0) // self._round_length(config, steps_per_epoch)

    def check(self, config: TrainingSettings, steps_per_epoch: int) -> None:
        """Raise `TrainerError` unless another round fits."""
        if self.rounds_left(config, steps_per_epoch) > 0:
            return
        needed = self._round_length(config, steps_per_epoch)
        raise _MisuseError(
            f"the job outlasts the script's schedule; raise {self.setting} to cover all rounds, or lower spec.rounds",
            f"{self.used} of {self.length} {self.unit} are done, and a round takes {needed}",
        )

    def _round_length(self, config: TrainingSettings, steps_per_epoch: int) -> int:
        steps = config.local_steps or config.epochs * steps_per_epoch
        return steps if self.unit == "steps" else math.ceil(steps / steps_per_epoch)
