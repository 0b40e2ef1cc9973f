"""Find out whether a trainer's update depends on the client that a host has trained before.

A trainer that keeps state in globals leaks it from one client to the next. `fedjob try` trains two clients in both
orders, and `judge` compares their updates.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final, Literal

from fedjob_protocol._codes.errors import shortened

REPEATS: Final = 2
"""Times that a difference must come back bit for bit. Once could be chance, if a trainer has few possible results."""
MAX_NAMED: Final = 5


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """One client's training."""

    digest: str
    """The digest of the update and its weight, or the name of the error's type."""
    error: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Order:
    """Two trainings in one process."""

    outcomes: dict[int, Outcome]
    """The outcome of each client, in the order of the trainings."""
    changed: Sequence[str] = ()
    """Globals and class attributes that have changed since the import, if they were watched."""


@dataclass(frozen=True, slots=True)
class Verdict:
    """Result of the check, with a line for people."""

    isolation: Literal["Separate", "Leaks", "Unknown"]
    text: str


def unknown(cause: str) -> Verdict:
    """Return the verdict of a check that cannot tell."""
    return Verdict("Unknown", f"not checked whether clients share state: {cause}")


def judge(trainer: str, train_both: Callable[[bool], Sequence[Order]]) -> Verdict:
    """Compare each client's update as the first of a process with its update as the second.

    Args:
        trainer: Its name in the manifest.
        train_both: Trains in both orders, each in a fresh process. Takes whether to watch the globals, which is slow.
    """
    orders = train_both(False)  # without watching the globals
    as_first = dict(next(iter(order.outcomes.items())) for order in orders)
    as_second = dict(next(reversed(order.outcomes.items())) for order in orders)
    for client, outcome in as_first.items():
        if outcome.error:
            return unknown(f"client {client} failed: {outcome.error}")
    affected = [client for client in as_first if as_first[client].digest != as_second[client].digest]
    if not affected:
        return Verdict("Separate", f"clients {min(as_first)} and {max(as_first)} give the same updates in both orders")
    changed: set[str] = set()
    for _ in range(REPEATS):
        again = train_both(True)  # watching the globals, to name those that change
        if _digests(again) != _digests(orders):
            return unknown(
                "the same training gives different updates each time; draw all random numbers from config.seed"
            )
        changed.update(*(order.changed for order in again))
    client = affected[0]
    (other,) = as_first.keys() - {client}
    effect = f"fails with {as_second[client].error}" if as_second[client].error else "gives another update"
    names = f" (changed: {shortened(sorted(changed), MAX_NAMED)})" if changed else ""
    return Verdict(
        "Leaks",
        f"trainer {trainer} shares state between the clients of a process: after client {other}, client {client} "
        f"{effect}{names}; keep state in attributes of self, not in globals or the class, create the model in the "
        "trainer, and copy shared data before changing them",
    )


def _digests(orders: Sequence[Order]) -> list[str]:
    return [outcome.digest for order in orders for outcome in order.outcomes.values()]
