"""Check that a job fits into the length that a script has planned for its training."""

from dataclasses import dataclass

from fedjob_client.errors import ScriptFaultError


@dataclass(frozen=True, slots=True, kw_only=True)
class Horizon:
    """The end of a script's schedule, and how far the training has come, in steps."""

    length: int
    used: int
    setting: str
    """The argument of the library's trainer that sets the length."""

    def check(self, round_steps: int, rounds: int) -> None:
        """Raise `ScriptFaultError` unless so many further rounds fit."""
        if self.used + rounds * round_steps > self.length:
            raise ScriptFaultError(
                f"the job outlasts the script's schedule; raise {self.setting} to cover all rounds, "
                "or lower spec.rounds",
                f"{self.used} of {self.length} steps are done, and {rounds} more rounds take {round_steps} each",
            )
