"""Check that a round fits into the length that a script has planned for its training."""

from dataclasses import dataclass

from fedjob_client.errors import _MisuseError


@dataclass(frozen=True, slots=True, kw_only=True)
class Horizon:
    """The end of a script's schedule, and how far the training has come, in steps."""

    length: int
    used: int
    setting: str
    """The argument of the library's trainer that sets the length."""

    def rounds_left(self, round_steps: int) -> int:
        """Return the number of whole rounds until the end."""
        return max(self.length - self.used, 0) // round_steps

    def check(self, round_steps: int) -> None:
        """Raise `TrainerError` unless another round fits."""
        if not self.rounds_left(round_steps):
            raise _MisuseError(
                f"the job outlasts the script's schedule; raise {self.setting} to cover all rounds, "
                "or lower spec.rounds",
                f"{self.used} of {self.length} steps are done, and a round takes {round_steps}",
            )
