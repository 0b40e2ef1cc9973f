"""Virtual time, and the faults that a seed draws."""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from contextvars import Context
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from random import Random
from typing import NamedTuple

from tests.support.builders import EPOCH

Effect = Callable[[], None]


class Simulation:
    """The running event loop's clock and the source of randomness.

    Args:
        seed: Seed for all random choices.
    """

    def __init__(self, seed: int) -> None:
        self.rng = Random(seed)

    @property
    def seconds(self) -> float:
        """Seconds since the beginning."""
        return asyncio.get_running_loop().time()

    @property
    def now(self) -> datetime:
        """The wall clock."""
        return EPOCH + timedelta(seconds=self.seconds)

    def later(self, delay: float, effect: Effect) -> None:
        """Schedule an effect after the given number of seconds."""
        asyncio.get_running_loop().call_later(delay, effect, context=Context())  # of no program

    def soon(self, effect: Effect, *, most: float = 0.02) -> None:
        """Schedule an effect after a short delay."""
        self.later(self.rng.random() * most, effect)


class Fault(NamedTuple):
    """A recorded fault that can be replayed at the same point."""

    name: str
    nth: int
    """Index among the opportunities of its kind, counted from 1."""


@dataclass(kw_only=True)
class Faults:
    """Fault probabilities, with limits so that every schedule terminates.

    A rate is a probability per opportunity; ``budget`` is the number of faults left.
    """

    rng: Random
    rates: dict[str, float]
    budget: int
    quiet_rounds: int = 0
    """Number of commits before faults start: 0 starts immediately, 1 after the initial model."""
    happened: list[Fault] = field(default_factory=list)
    opportunities: Counter[str] = field(default_factory=Counter)

    def strikes(self, name: str) -> bool:
        """Return whether this fault triggers now."""
        self.opportunities[name] += 1
        fault = Fault(name, self.opportunities[name])
        if self.budget <= 0 or not self._is_drawn(fault):
            return False
        self.budget -= 1
        self.happened.append(fault)
        return True

    def _is_drawn(self, fault: Fault) -> bool:
        rate = self.rates.get(fault.name)
        return bool(rate) and self.quiet_rounds <= 0 and self.rng.random() < rate


@dataclass(kw_only=True)
class Planned(Faults):
    """Injects exactly the given faults when the schedule reaches them."""

    plan: frozenset[Fault]

    def _is_drawn(self, fault: Fault) -> bool:
        return fault in self.plan


RATES = {
    "operator killed": 0.01,
    "operator doubled": 0.03,
    "status conflict": 0.03,
    "aggregator killed": 0.03,
    "aggregator restarted in place": 0.03,
    "client killed": 0.02,
    "data away": 0.01,
    "trainer raised": 0.01,
    "evaluator killed": 0.05,
    "request lost": 0.03,
    "request duplicated": 0.03,
    "request delayed": 0.03,
    "answer lost": 0.03,
    "storage full": 0.05,
    "suspended": 0.03,
    "deadline edited": 0.03,
}
"""Fault probabilities per opportunity."""


STANDBY_RATES = {**RATES, "volume lost": 0.03, "aggregator frozen": 0.03}
"""Faults for jobs with standbys."""


def late_requests(rng: Random) -> Faults:
    """Duplicate or delay an operator's requests so that they arrive after a takeover."""
    rates = {
        "request duplicated": 0.3,
        "request delayed": 0.2,
        "aggregator frozen": 0.1,
        "operator doubled": 0.1,
        "answer lost": 0.05,
    }
    return Faults(rng=rng, rates=rates, budget=60)


def draw_faults(rng: Random, rates: dict[str, float] = RATES) -> Faults:
    """Draw which faults a schedule has: a few kinds, more or less often, from the beginning or later."""
    kinds = rng.sample(sorted(rates), rng.randint(1, len(rates)))
    boost = rng.choice((1.0, 3.0, 10.0))
    return Faults(
        rng=rng,
        rates={kind: min(rates[kind] * boost, 0.5) for kind in kinds},
        budget=rng.randint(1, 8),
        quiet_rounds=rng.choice((0, 1, 1, 2)),
    )


def no_faults(rng: Random) -> Faults:
    """Inject no faults."""
    return Faults(rng=rng, rates={}, budget=0)


def exactly(faults: Iterable[Fault]) -> Callable[[Random], Faults]:
    """Inject exactly these faults, to replay or shrink a schedule."""
    plan = frozenset(Fault(*fault) for fault in faults)
    return lambda rng: Planned(rng=rng, rates={}, budget=len(plan), plan=plan)


def shrunk(faults: Sequence[Fault], fails: Callable[[Sequence[Fault]], bool]) -> tuple[Fault, ...]:
    """Return a minimal subset of the faults that still fails.

    The algorithm is ddmin of Zeller and Hildebrandt, Simplifying and Isolating Failure-Inducing Input (2002), with
    complements alone: a part of a schedule seldom fails where more of it does not.

    Args:
        faults: Faults that together cause a failure.
        fails: Returns whether a schedule with exactly these faults fails.
    """
    kept = tuple(faults)
    size = len(kept)
    while size > 0:
        for start in range(0, len(kept), size):
            fewer = kept[:start] + kept[start + size :]
            if fails(fewer):
                kept = fewer
                break
        else:
            size //= 2
        size = min(size, len(kept))
    return kept
