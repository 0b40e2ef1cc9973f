"""Store the settings that a Flower strategy sends in each round as those of round 1, and their changes.

A manifest runs without the strategy, so ``fedjob init --flower`` records its schedule with `changes_of`, and clients
restore it with `settings_in`. A rate that drops in round 3 becomes ``{"3": {"lr": 0.01}}``.
"""

from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Any, Final

from flwr.app import Message

ROUND_NAMES: Final = ("server-round", "server_round")
"""Settings with the number of the round, which clients always get."""


def settings_of(message: Message) -> dict[str, Any]:
    """Return the settings in a message, without the number of the round."""
    records = message.content.config_records.values()
    return {name: value for record in records for name, value in record.items() if name not in ROUND_NAMES}


def changes_of(rounds: Sequence[Mapping[str, Any]]) -> dict[str, dict[str, Any]]:
    """Return the settings that change in a round, by its number."""
    changes = {}
    for number, (before, now) in enumerate(pairwise(rounds), start=2):
        if new := {name: value for name, value in now.items() if before.get(name) != value}:
            changes[str(number)] = new
    return changes


def settings_in(number: int, first: Mapping[str, Any], changes: Mapping[str, Mapping[str, Any]]) -> dict[str, Any]:
    """Return the settings of the round ``number``: those of the ``first`` round, with all changes up to it."""
    settings = dict(first)
    for since in sorted(changes, key=int):
        if int(since) <= number:
            settings |= changes[since]
    return settings
