"""The pulses of pods and members, and which of them have stopped.

A *run* is one start of a client's program. A run is unknown until its first pulse here, so a client that still sends
to an earlier aggregator is never silent.

Silence counts only while pulses could have arrived. It is measured by a clock that stands still unless requests keep
arriving by the same way. So an outage, or the sleep of the machine, adds only a few seconds to it.
"""

from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime
from typing import Final

from fedjob_protocol._messages.pulse import PULSE_SECONDS, SILENT_SECONDS
from fedjob_protocol.aggregator_api import PulseView

KEPT_RUNS: Final = 3
"""Runs of one client that are remembered. A pod that was replaced may still be sending."""
LONGEST_STEP: Final = 1.5
"""The most that the time between two requests counts, in intervals between pulses."""


@dataclass(slots=True)
class _Uptime:
    """The time for which a way to this aggregator is known to have been open."""

    seconds: float = 0.0
    last_request: float | None = None

    def advance(self, now: float) -> None:
        """Count a request that has arrived."""
        if self.last_request is not None:
            self.seconds += min(now - self.last_request, LONGEST_STEP * PULSE_SECONDS)
        self.last_request = now


@dataclass(frozen=True, slots=True)
class _Heard:
    """The last pulse of a run."""

    at: datetime
    way: _Uptime
    seconds: float
    """The uptime of the way at that moment."""

    @property
    def is_silent(self) -> bool:
        return self.way.seconds - self.seconds >= SILENT_SECONDS


class Pulses:
    """The last pulse of each run. They are in memory only."""

    def __init__(self, wall_clock: Callable[[], datetime], clock: Callable[[], float]) -> None:
        self._wall_clock = wall_clock
        self._clock = clock
        self._direct = _Uptime()
        self._through_hub = _Uptime()
        self._runs: dict[int, dict[str, _Heard]] = {}

    def hear(self, client: int, run: str, *, through_hub: bool = False) -> None:
        """Record a pulse."""
        way = self._through_hub if through_hub else self._direct
        way.advance(self._clock())
        runs = self._runs.setdefault(client, {})
        runs.pop(run, None)  # so that the newest comes last
        runs[run] = _Heard(self._wall_clock(), way, way.seconds)
        if len(runs) > KEPT_RUNS:
            del runs[next(iter(runs))]

    def forget(self, run: str) -> None:
        """Stop expecting the pulses of a member that has left."""
        for runs in self._runs.values():
            runs.pop(run, None)

    def clear(self) -> None:
        """Forget all runs, which have sent their pulses to another leader meanwhile."""
        self._runs.clear()

    def report(self) -> tuple[PulseView, ...]:
        """Return all runs for the operator, whose request shows that the direct way is open."""
        self._direct.advance(self._clock())
        return tuple(
            PulseView(client=client, run=run, silent_since=heard.at if heard.is_silent else None)
            for client, runs in sorted(self._runs.items())
            for run, heard in runs.items()
        )
