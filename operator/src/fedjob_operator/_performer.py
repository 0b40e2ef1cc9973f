"""Perform the actions of a decision in the background, with pauses between retries.

The reconcile loop hands all wanted actions to `Performer.start` in each pass. An action's key identifies it, so one
that is still running or pausing is not started twice. Its answer or failure goes into the observations, and wakes the
loop for the next pass.

An announcement tells a federation's hub the state of the job. It is a long poll, so a newer one cancels it.
"""

import asyncio
import logging
import random
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from datetime import datetime

from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state import actions
from fedjob_operator._core.state.actions import Action
from fedjob_operator._core.state.observed import (
    PodCheck,
)
from fedjob_operator._core.steps.hosts import MAX_ASKED
from fedjob_operator._observations import Observations
from fedjob_operator._ports import (
    Answer,
    CallError,
    NameInUseError,
)
from fedjob_protocol._codes.errors import backoff_seconds
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation.admin_api import JobView
from fedjob_protocol._federation.jobs import JobState
from fedjob_protocol._messages.client_api import ClientInfo
from fedjob_protocol._messages.host_api import Counts
from fedjob_protocol._messages.party_api import PartyView, RevealTask, RosterTask
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol._runtime.concurrency import cancel_all
from fedjob_protocol.aggregator_api import RoundView

log = logging.getLogger(__name__)

FIRST_DELAY_SECONDS = 0.1
"""Back-off after the first failure of an action; doubled with each further one."""
MAX_DELAY_SECONDS = 5.0
MAX_POD_DELAY_SECONDS = 30.0
"""Longest back-off of actions on pods: the API server is shared, and a quota does not change in seconds."""
NAME_RETRIES = 20
NAME_DELAY_SECONDS = 0.25
"""Pause of the first `NAME_RETRIES` while an object of a deleted job still has the name that is needed.

The object goes within seconds, and a back-off would nearly double the wait."""
HANDOVER_SECONDS = 3.0
"""Pause before a volume that is in use is requested again."""
RECHECK_SECONDS = 30.0
"""Interval between checks of pods that were refused."""
ASK_SECONDS = 5.0
"""Interval between requests for the list of clients."""
URGENT_SECONDS = 0.15
"""Interval between requests for the list of clients while clients at sites are about to register."""
MAX_HUB_DELAY_SECONDS = 1.0
"""Longest back-off of an active job's announcement: its sites may be waiting to hear of the aggregator."""
ORIGIN_SECONDS = 2.0
"""Interval between searches for another job's checkpoint."""
SEEN_SECONDS = 1.0
"""Time for a created or deleted pod to show up, during which the action is not repeated."""
CREATIONS_AT_ONCE = 8
REPORTS_AT_ONCE = 32
"""Reports of failed clients at one time. A lost host causes thousands, and each is answered with the round's view."""
GATHER_SECONDS = 0.05
"""Time for which a client's answer to a statistic waits for those of the others, so that one pass takes them all."""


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
        """The task of each action, by the action's key. It ends when the action may be repeated."""
        self._failures: dict[str, int] = {}
        self._wanted: dict[str, Action] = {}
        self._announced: Action | None = None
        self._superseded: set[asyncio.Task[None]] = set()
        self._turns: dict[type[Action], asyncio.Semaphore] = {
            actions.CreatePod: asyncio.Semaphore(CREATIONS_AT_ONCE),
            actions.ReportFailure: asyncio.Semaphore(REPORTS_AT_ONCE),
        }
        self._gathering: asyncio.TimerHandle | None = None

    def start(self, job: FederatedJob, wanted: Iterable[Action]) -> None:
        """Start the actions of a decision, except those that are running or held back."""
        self._stop_gathering()
        self._wanted = {action.key: action for action in wanted}
        self._supersede(self._wanted.get(actions.Announce.KEY))
        for key, action in self._wanted.items():
            if key not in self._tasks:
                self._tasks[key] = asyncio.get_running_loop().create_task(self._run(job, action), name=key)

    def _stop_gathering(self) -> None:
        if self._gathering is not None:
            self._gathering.cancel()
            self._gathering = None

    def _supersede(self, announcement: Action | None) -> None:
        """Cancel the long poll or the back-off of an announcement that is out of date."""
        if announcement is None or announcement == self._announced:
            return
        self._announced = announcement
        if task := self._tasks.pop(announcement.key, None):
            task.cancel()
            self._superseded.add(task)
            task.add_done_callback(self._superseded.discard)

    async def close(self) -> None:
        """Cancel all actions and wait until they have ended.

        Raises:
            TimeoutError: Some did not end, which is a bug.
        """
        self._stop_gathering()
        if left := await cancel_all([*self._tasks.values(), *self._superseded], CANCEL_SECONDS):
            raise TimeoutError(f"actions did not end: {', '.join(left)}")

    async def _run(self, job: FederatedJob, action: Action) -> None:
        key = action.key
        answer = None
        try:
            if type(action) in self._turns:
                answer = await self._in_turn(job, action)
            else:
                answer = await self.perform(job, action)
            self.observations.learn(action, answer)
        except CallError as error:
            quick = NAME_RETRIES if isinstance(error, NameInUseError) else 0
            pause = self._fail(action, error.code, str(error), quick)
        except Exception as error:
            # A bug or a broken environment; retry and report it instead of stopping the job silently.
            log.exception("action %s failed", key)
            pause = self._fail(action, None, f"{type(error).__name__}: {error}")
        else:
            self._failures.pop(key, None)
            pause = _pause_after(action, answer)
        if pause:
            self.wake()
            await asyncio.sleep(pause)
        del self._tasks[key]
        if pause:
            self.wake()
        elif isinstance(action, actions.AskClients) and self._is_running(actions.AskClients):
            if self._gathering is None:
                self._gathering = asyncio.get_running_loop().call_later(GATHER_SECONDS, self.wake)
        elif self._is_news(action, answer):
            self.wake()

    def _is_news(self, action: Action, answer: Answer) -> bool:
        """Return whether an answer needs a pass. It needs none if the next step waits for a call that is running."""
        match action, answer:
            case actions.StartTask(), _:  # an accepted task changes nothing until the round ends
                return False
            case actions.ReadProgress(), _:  # the status takes all answers at once
                return not self._is_running(actions.ReadProgress)
            case actions.CountExamples(request=request), Counts(clients=counts) if request.is_ahead:
                is_complete = len(request.clients) < MAX_ASKED and counts.keys() >= set(request.clients)
                # Counts for later rounds can wait, unless the host has to be asked for more.
                is_latest_request = self._wanted.get(action.key) == action
                return not (is_complete and is_latest_request)
            # Each stage of a secure sum needs all parties, so only the last answer of a stage is news.
            case actions.AskParty(task=RosterTask()), PartyView(reason=None, is_masked=True):
                return not (self._is_running(actions.AskParty) or self._is_watching(RoundState.MASKING))
            case actions.AskParty(task=RevealTask()), PartyView(reason=None, seed=str()):
                return not self._is_running(actions.AskParty)
            case actions.CallRoll(), _:
                return not self._is_running(actions.CallRoll)
            case actions.SendSeeds(), RoundView(state=RoundState.COMMITTING, storage=None):
                return not (self._is_running(actions.SendSeeds) or self._is_watching(RoundState.UNMASKING))
            case _:
                return True

    def _running(self) -> Iterable[Action]:
        return (action for key, action in self._wanted.items() if key in self._tasks)

    def _is_running(self, kind: type[Action]) -> bool:
        return any(isinstance(action, kind) for action in self._running())

    def _is_watching(self, phase: RoundState) -> bool:
        """Return whether a long poll waits for a round to leave this state."""
        return any(isinstance(action, actions.WatchRound) and action.phase == phase for action in self._running())

    async def _in_turn(self, job: FederatedJob, action: Action) -> Answer:
        """Perform an action when it is its turn, unless the newest decision no longer wants it."""
        async with self._turns[type(action)]:
            return await self.perform(job, action) if action.key in self._wanted else None

    def _fail(self, action: Action, code: str | None, message: str, quick: int = 0) -> float:
        """Record a failure; return how long not to repeat the action. The back-off begins after ``quick`` failures."""
        key = action.key
        count = self._failures.get(key, 0) + 1
        self._failures[key] = count
        log.debug("%s failed, %d times in a row: %s", key, count, message)
        self.observations.fail(action, code=code, message=message, now=self.clock())
        if count <= quick:
            return NAME_DELAY_SECONDS
        if isinstance(action, actions.Announce) and action.state is JobState.ACTIVE:
            max_delay = MAX_HUB_DELAY_SECONDS
        elif isinstance(action, actions.Call | actions.HubCall):
            max_delay = MAX_DELAY_SECONDS
        else:
            max_delay = MAX_POD_DELAY_SECONDS
        jitter = random.uniform(0.5, 1.0)  # noqa: S311 - no secret
        return backoff_seconds(count - quick, FIRST_DELAY_SECONDS, max_delay) * jitter


def _pause_after(action: Action, answer: Answer) -> float:
    """Return how long not to repeat a successful action that the decision may request again at once."""
    match action:
        case actions.CheckPods() if isinstance(answer, PodCheck) and answer.problem is not None:
            return HANDOVER_SECONDS if answer.reason is Reason.VOLUME_IN_USE else RECHECK_SECONDS
        case actions.FindOrigin() | actions.ListSites():
            return ORIGIN_SECONDS
        case actions.ListReplaced():
            return URGENT_SECONDS if action.is_urgent else ASK_SECONDS
        case actions.Announce() if isinstance(answer, JobView) and answer.tag == action.seen:
            # The long poll has ended without news. A hub that is stopping ends it at once, so avoid a busy loop.
            return URGENT_SECONDS
        case (
            actions.CreatePod() | actions.DeletePod() | actions.DeleteJob() | actions.Appoint() | actions.ShareReport()
        ):
            return SEEN_SECONDS
        case actions.Dismiss() if isinstance(answer, ClientInfo) and answer.is_fetching:
            return SEEN_SECONDS
        case _:
            return 0.0


CANCEL_SECONDS = 60.0
"""Time for cancelled actions to end."""
