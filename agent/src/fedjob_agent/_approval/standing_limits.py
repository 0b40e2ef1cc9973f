"""Read the limits that a person gives a standing approval, and say what such an approval means."""

from dataclasses import dataclass
from datetime import UTC, date, datetime
from typing import Final

from fedjob_client.errors import SettingsError
from fedjob_protocol._codes.errors import quote

DEFAULT_RUNS: Final = 10
MAX_RUNS: Final = 1000
MEANING: Final = (
    "Later jobs run without asking you if all their settings, code, image, sites and keys are the same as this job's.",
    "Only their names may differ, and they may start from the model of an earlier job under this approval.",
    "They get the columns that you offer now, and your policy applies to each of them.",
    "Each run reads your rows as they are then. Two runs together can reveal the patients who came or went in between.",
    "With differential privacy, each run spends the job's budget anew.",
    "When the last day ends, or you revoke the approval, its running jobs stop here and wait for a person.",
)
"""All that a person agrees to, besides the job itself and the limits."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits:
    """The last day of a standing approval, and the number of jobs that may start under it from now on."""

    until: date
    runs: int

    def in_words(self) -> str:
        """Return both limits as a part of a sentence."""
        runs = "1 run" if self.runs == 1 else f"{self.runs} runs"
        return f"at most {runs} from now on, until the end of {self.until} (UTC)"


def read_limits(until: str, runs: str | None, now: datetime) -> Limits:
    """Return the limits that a person has typed; raise `SettingsError`."""
    today = now.astimezone(UTC).date()
    try:
        last_day = date.fromisoformat(until.strip())
    except ValueError:
        raise SettingsError(f"the last day {quote(until)} is not a date; write it like {today}") from None
    if last_day < today:
        raise SettingsError(f"the last day {last_day} is over; give {today} or a later one")
    try:
        count = DEFAULT_RUNS if runs is None else int(runs)
    except ValueError:
        count = 0
    if not 1 <= count <= MAX_RUNS:
        raise SettingsError(f"the number of runs is {quote(runs)}; give one from 1 to {MAX_RUNS}")
    return Limits(until=last_day, runs=count)
