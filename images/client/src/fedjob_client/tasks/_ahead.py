"""Give the clients of the next round their turns early, while the aggregator commits and the operator opens it.

A client without state whose loader does not look at the weights leaves the same lane whenever its turn is. So this only
saves time: a client for which anything is in doubt has its turn as usual.
"""

import logging
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from fedjob_client.randomness import privacy_source
from fedjob_client.tasks._together import Early, GroupWork
from fedjob_client.tasks._turns import Turns
from fedjob_protocol._step_api import StepTask
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.errors import Refusal
from fedjob_protocol.seeds import training_seed

MAX_CLIENTS: Final = 32
"""Their lanes take no more memory than those of a group."""
MAX_AGE_SECONDS: Final = 2.0
"""An older lane is dropped, since the files that its loader has read may have changed."""
SPARE_TRIES: Final = 3
"""A process gives up once this many more early turns have failed than succeeded."""

_log = logging.getLogger(__name__)


@dataclass(slots=True)
class _Plan:
    task: StepTask
    """Of the round before."""
    work: GroupWork
    waiting: list[tuple[int, int]]
    """Seeds and clients. The last is next, since a round begins with the smallest seed."""
    done: dict[int, tuple[Early, int, float]] = field(default_factory=dict)
    """By client, with its seed and the time."""
    spoiled: set[int] = field(default_factory=set)
    """Clients that have had another step since, which may have left a state."""
    is_over: bool = False


class Ahead:
    """The early turns of a host. ``is_resident`` tells the clients whose trainer stays in memory."""

    def __init__(self, config: ClientConfig, turns: Turns, is_resident: Callable[[int], bool]) -> None:
        self._seed, self._turns, self._is_resident = config.seed, turns, is_resident
        is_plain = not (config.privacy or config.baseline or config.traits.has_site_code)
        self._tries = SPARE_TRIES if config.trainer and is_plain else 0
        self._plan: _Plan | None = None

    def begin(self, task: StepTask, work: GroupWork) -> None:
        """Let a round use the early turns that fit it, and plan those of the next one."""
        if (last := self._plan) is not None:
            last.is_over = True
            if _is_next(last.task, task):
                work.early = partial(_taken, last.done, last.spoiled, task)
        assert task.config is not None
        upcoming = () if task.config.update_type else task.upcoming or ()
        seed_of = partial(training_seed, seed=self._seed, round_number=task.round + 1)
        waiting = sorted(
            (seed_of(index=client), client) for client in upcoming if client in self._turns.clients.indices
        )
        self._plan = _Plan(task, work, waiting[1:MAX_CLIENTS])  # the first has to show the new model to a group

    def spoil(self, clients: Iterable[int]) -> None:
        """Note that some clients take another step before the next round."""
        if self._plan is not None:
            self._plan.spoiled.update(clients)

    async def run(self) -> None:
        """After a round: take the planned turns, whenever the trainers' thread has nothing else to do."""
        if (plan := self._plan) is None or not plan.work.has_early_turns:
            return
        with suppress(Refusal):  # the process is stopping
            while plan.waiting and self._tries and not plan.is_over:
                await self._turns.worker.run(partial(self._take_some, plan))

    def _take_some(self, plan: _Plan) -> None:
        while plan.waiting and self._tries and not plan.is_over:
            seed, client = plan.waiting.pop()
            if client not in plan.spoiled and not self._is_resident(client):
                self._take(plan, client, seed)
            if self._turns.worker.has_queue:
                return

    def _take(self, plan: _Plan, client: int, seed: int) -> None:
        number, began = plan.task.round + 1, time.monotonic()
        turn = partial(plan.work.early_turn, task=plan.task, seed=seed)
        call = partial(self._turns.clients.call, client, turn, step=(number, 0), columns=plan.task.columns)
        try:
            plan.done[client] = self._turns.watched(client, f"round {number}: training", call), seed, began
        except (Exception, SystemExit):  # noqa: BLE001 - its usual turn reports a failure
            _log.debug("client %d cannot take its turn of round %d early", client, number, exc_info=True)
            self._tries -= 1
        else:
            self._tries += 1


def _is_next(last: StepTask, task: StepTask) -> bool:
    """Return whether a round follows another with the same settings, as far as a lane depends on them."""
    assert last.config is not None
    assert task.config is not None
    config = last.config.model_copy(update={"seed": task.config.seed, "learning_rate": task.config.learning_rate})
    return (last.round + 1, last.columns, config) == (task.round, task.columns, task.config)


def _taken(done: dict[int, tuple[Early, int, float]], spoiled: set[int], task: StepTask, client: int) -> Early | None:
    if client not in done:
        return None
    early, seed, began = done.pop(client)
    is_valid = seed == task.seeds[client] and client not in spoiled and privacy_source() is None
    return early if is_valid and time.monotonic() - began <= MAX_AGE_SECONDS else None
