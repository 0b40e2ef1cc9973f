"""The result of every rule of the round state machine, and two short ways to build it.

A rule never changes anything. It returns the next state, with the commands that the aggregator's service performs. Most
rules change only the current attempt.
"""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from fedjob_aggregator._rounds.events import (
    Command,
)
from fedjob_aggregator._rounds.state import Attempt, State
from fedjob_protocol.aggregator_api import (
    FailedClient,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """The result of an event: the next state, and the commands to perform in order."""

    state: State
    commands: tuple[Command, ...] = ()


def continue_with(state: State, current: Attempt, *commands: Command) -> Step:
    """Return the step that stores a changed attempt, and issues some commands."""
    return Step(state=replace(state, current=current), commands=commands)


def with_failed(current: Attempt, clients: Iterable[int], reason: str, message: str) -> Attempt:
    """Mark clients as failed; an earlier reason stays."""
    failed = {client: FailedClient(client=client, reason=reason, message=message) for client in clients}
    return replace(current, failed={**failed, **current.failed})
