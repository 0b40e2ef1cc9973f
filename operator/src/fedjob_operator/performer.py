"""Perform the actions of a decision in the background, with pauses between retries."""

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from datetime import datetime

from fedjob_operator.api.v1alpha1 import FederatedJob
from fedjob_operator.core import actions
from fedjob_operator.core.actions import Action
from fedjob_operator.core.observed import (
    PodCheck,
)
from fedjob_operator.observations import Observations
from fedjob_operator.ports import (
    Answer,
    CallError,
    NameInUseError,
)
from fedjob_protocol.concurrency import cancel_all
from fedjob_protocol.errors import backoff_seconds
from fedjob_protocol.reasons import Reason

log = logging.getLogger(__name__)

FIRST_DELAY_SECONDS = 0.1
"""Back-off after the first failure of an action; doubled with each further one."""
MAX_DELAY_SECONDS = 5.0
MAX_POD_DELAY_SECONDS = 30.0
"""Longest back-off of actions on pods: the API server is shared, and a quota does not change in seconds."""
NAME_RETRIES = 20
NAME_DELAY_SECONDS = 0.25
"""Pause of the first `NAME_RETRIES` for a name of a replaced job: a back-off would nearly double the wait."""
HANDOVER_SECONDS = 3.0
"""Pause before a volume that is in use is requested again."""
RECHECK_SECONDS = 30.0
"""Interval between checks of pods that were refused."""
ASK_SECONDS = 5.0
"""Interval between requests for the list of clients."""
ORIGIN_SECONDS = 2.0
"""Interval between searches for another job's checkpoint."""
SEEN_SECONDS = 1.0
"""Time for a created or deleted pod to show up, during which the action is not repeated."""
CREATIONS_AT_ONCE = 8


@dataclass(eq=False)
class Performer:
    """Runs actions in the background, each one once at a time, with a back-off after failures."""

    perform: Callable[[FederatedJob, Action], Awaitable[Answer]]
    observations: Observations
    wake: Callable[[], None]
    """Called after each answer or failure, and when an action may be repeated."""
    clock: Callable[[], datetime]

    def __post_init__(self) -> None:
        self._tasks: dict[str, asyncio.Task[None]] = {}
        """By key; each ends when the action may be repeated."""
        self._failures: dict[str, int] = {}
        self._wanted: dict[str, Action] = {}
        self._creating = asyncio.Semaphore(CREATIONS_AT_ONCE)

    def start(self, job: FederatedJob, wanted: Iterable[Action]) -> None:
        """Start the actions of a decision, except those that are running or held back."""
        self._wanted = {action.key: action for action in wanted}
        for key, action in self._wanted.items():
            if key not in self._tasks:
                self._tasks[key] = asyncio.get_running_loop().create_task(self._run(job, action), name=key)

    async def close(self) -> None:
        """Cancel all actions and wait until they have ended.

        Raises:
            TimeoutError: Some did not end, which is a bug.
        """
        if left := await cancel_all(self._tasks.values(), CANCEL_SECONDS):
            raise TimeoutError(f"actions did not end: {', '.join(left)}")

    async def _run(self, job: FederatedJob, action: Action) -> None:
        key = action.key
        try:
            answer = await (self._create if isinstance(action, actions.CreatePod) else self.perform)(job, action)
            self.observations.learn(action, answer)
        except CallError as error:
            quick = NAME_RETRIES if isinstance(error, NameInUseError) else 0
            seconds = self._fail(action, error.code, str(error), quick)
        except Exception as error:
            # A bug or a broken environment; retry and report it instead of stopping the job silently.
            log.exception("action %s failed", key)
            seconds = self._fail(action, None, f"{type(error).__name__}: {error}")
        else:
            self._failures.pop(key, None)
            seconds = _pause_after(action, answer)
        if seconds:
            self.wake()
            await asyncio.sleep(seconds)
        del self._tasks[key]
        # An accepted task changes nothing until the round ends.
        if seconds or not isinstance(action, actions.StartTask):
            self.wake()

    async def _create(self, job: FederatedJob, action: Action) -> Answer:
        """Create a pod when it is its turn, unless the newest decision no longer wants it."""
        async with self._creating:
            return await self.perform(job, action) if action.key in self._wanted else None

    def _fail(self, action: Action, code: str | None, message: str, quick: int = 0) -> float:
        """Record a failure; return how long not to repeat the action. The back-off begins after ``quick`` failures."""
        key = action.key
        count = self._failures[key] = self._failures.get(key, 0) + 1
        log.debug("%s failed, %d times in a row: %s", key, count, message)
        self.observations.fail(action, code=code, message=message, now=self.clock())
        if count <= quick:
            return NAME_DELAY_SECONDS
        most = MAX_DELAY_SECONDS if isinstance(action, actions.Call) else MAX_POD_DELAY_SECONDS
        return backoff_seconds(count - quick, FIRST_DELAY_SECONDS, most) * random.uniform(0.5, 1.0)  # noqa: S311 - jitter


def _pause_after(action: Action, answer: Answer) -> float:
    """Return how long not to repeat a successful action that the decision may request again at once."""
    match action:
        case actions.CheckPods() if isinstance(answer, PodCheck) and answer.problem is not None:
            return HANDOVER_SECONDS if answer.reason is Reason.VOLUME_IN_USE else RECHECK_SECONDS
        case actions.FindOrigin():
            return ORIGIN_SECONDS
        case actions.ListReplaced():
            return ASK_SECONDS
        case actions.CreatePod() | actions.DeletePod() | actions.DeleteJob() | actions.Appoint():
            return SEEN_SECONDS
        case _:
            return 0.0


CANCEL_SECONDS = 60.0
"""Time for cancelled actions to end."""
