"""Keep a training pod ready for a member's steps: start it when it is needed, replace it, and delete it when idle.

Each step starts from the state that the member has stored, so a new pod gives the same answer as the last one would.
The pods of a client with several nodes are started, replaced and deleted together, and count as one here.
"""

import logging
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final, TypeVar

from typing_extensions import override

from fedjob_agent._pods.conversation import TICK_SECONDS, Call
from fedjob_agent._pods.failures import crash_error, error_of, invalid_answer
from fedjob_agent._pods.launcher import Ending, Launcher
from fedjob_agent._pods.nodes import Nodes
from fedjob_agent._policy.member_wait import MemberWait, is_room_wanted, store_wait
from fedjob_client._adapter import Adapter
from fedjob_client._pods.messages import Install, Load, Outcome, PodFacts
from fedjob_client._pods.state import StoredState
from fedjob_client._policy.job_code import outline
from fedjob_client._policy.mandate import Mandate
from fedjob_client._policy.stored_bundle import bundle_file, unusable
from fedjob_client._remote.interface import LOAD_WATCH, RemoteTrainer, Watch, reload_watch
from fedjob_client.errors import Cancelled, GpuUnavailableError
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation.jobs import PodWait
from fedjob_protocol._runtime.link import FrameError, LinkError

MAX_CRASHES: Final = 3
"""The pods that may crash in one step. Those that the cluster removes do not count."""
USUAL_START_SECONDS: Final = 20.0
LONGEST_LOAD_SECONDS: Final = 900.0
"""After this time, loading no longer counts as waiting, so that the job's deadlines end a trainer that hangs."""
YIELD_SECONDS: Final = 15.0
"""A pod that was idle for so long gives way to a waiting job. Or two jobs could each hold one of two sites for ever."""
GPU_PAUSE_SECONDS: Final = 20.0
"""The pause before a pod that has computed on the CPU is replaced. The job learns of that in this time."""
_LOADING: Final = "it loads the job's code and data, and cannot download; `kubectl logs` of the pod shows how far it is"

Result = TypeVar("Result")

_log = logging.getLogger(__name__)


class TrainingPod(RemoteTrainer[Call, tuple[Outcome, memoryview], StoredState]):
    """The pod of one job, and that job's trainer in the member. Its methods block, and may raise `Cancelled`.

    For a table, images or texts, the member wraps it as usual, and so keeps the survey and the site's rules on rows.
    """

    def __init__(self, mandate: Mandate, launcher: Launcher) -> None:
        assert mandate.pods is not None
        self._mandate = mandate
        self._idle_seconds = mandate.pods.idle_seconds
        self._launcher = launcher
        self._facts = PodFacts()
        self._request: Load | None = None
        self._load_seconds = 0.0
        self._may_load_seconds = LONGEST_LOAD_SECONDS
        """A pod that loads for longer gives way to a waiting job."""
        self._nodes: Nodes | None = None
        self._lock = threading.Lock()
        self._timer: threading.Timer | None = None
        self._is_closed = False
        self._is_cancelled = False
        self._wait: MemberWait | None = None
        self._loading_since: float | None = None
        self._started_at = 0.0
        self._idle_since = 0.0
        self._store_wait(None)  # an earlier member may have left one

    def load(self, request: Load, state: StoredState) -> None:
        """Start a pod, and let it load the job."""
        self._request = request
        self.state = state
        watch = LOAD_WATCH.get()
        try:
            self._with_pod(lambda _: None, watch, watch)
        except Cancelled:
            self.cancel()  # no step will come for its place in the queue
            raise

    @property
    @override
    def facts(self) -> PodFacts:
        return self._facts

    @override
    def __adapter__(self) -> Adapter:
        return replace(super().__adapter__(), keeps_nothing=True)  # only a pod reads the state

    @override
    def step(self, request: Call, watch: Watch) -> tuple[Outcome, memoryview]:
        """Return the outcome of a step with its payload. If the pod is lost, another repeats the step."""

        def ask(nodes: Nodes) -> tuple[Outcome, memoryview]:
            request.progress.epoch = 0  # a lost pod may have got further
            outcome, payload = nodes.step(request, watch)
            self._check_gpu_use(outcome)
            self._facts = outcome.facts or self._facts
            return outcome, payload

        outcome, payload = self._with_pod(ask, watch, reload_watch(watch, self._load_seconds))
        watch()
        self._check(outcome)
        return outcome, payload

    @override
    def cancel(self) -> None:
        self._is_cancelled = True
        self._check_after(0)

    def close(self) -> None:
        """Stop any work, and delete the pod."""
        self._is_closed = True
        with self._lock:
            self._end()

    @property
    def tells_words(self) -> bool:
        """True if texts from the pod may reach the server: the site allows that, or the job has brought no code."""
        assert self._request is not None
        scope = self._mandate.analysis
        return self._request.report.errors == "message" or not (scope.code or scope.image)

    def _with_pod(self, ask: Callable[[Nodes], Result], watch: Watch, load_watch: Watch) -> Result:
        """``watch`` follows the wait for a pod, and ``load_watch`` its loading."""
        with self._lock:
            self._check_after(None)
            self._is_cancelled = False
            try:
                return self._until_answered(ask, watch, load_watch)
            finally:
                self._loading_since = None
                self._tell(None)
                self._idle_since = time.monotonic()
                self._check_after(0 if self._is_cancelled else self._seconds_to_check())

    def _until_answered(self, ask: Callable[[Nodes], Result], watch: Watch, load_watch: Watch) -> Result:
        crashes = 0
        while True:
            try:
                return ask(self._nodes or self._start(watch, load_watch))
            except LinkError as error:
                ending = self._launcher.ending()
                _log.warning("the training pod is lost (%s): %s", ending.name.lower().replace("_", " "), error)
                self._end()
                crashes += ending is not Ending.REMOVED
                if crashes >= MAX_CRASHES:
                    raise crash_error(ending, crashes) from None
            except GpuUnavailableError as error:
                _log.error("the training pod holds a GPU that it does not use, and is replaced: %s", error)
                self._end()
                self._pause(watch, MemberWait(cause=PodWait.GPU_UNUSED, detail=str(error)))
            except FrameError as error:
                self._end()
                raise invalid_answer(error) from None
            except BaseException as error:
                is_still_queued = isinstance(error, Cancelled) and self._nodes is None
                if not is_still_queued:  # the pod's state may differ from the stored one
                    self._end()
                raise

    def _start(self, watch: Watch, load_watch: Watch) -> Nodes:
        assert self._request is not None
        self._started_at = time.monotonic()
        self._loading_since = None
        self._follow(watch, None)
        pods = self._launcher.connect(partial(self._follow, watch))
        self._loading_since = connected_at = time.monotonic()
        self._nodes = nodes = Nodes(pods, self.state, self._tick)
        nodes.greet(load_watch)
        if digest := self._mandate.analysis.code:
            self._install(nodes, digest, load_watch)
        outcome = nodes.load(self._request, load_watch)
        self._check_gpu_use(outcome)
        self._check(outcome)
        if outcome.facts is None:
            raise FrameError("it has loaded the job without describing its trainer")
        self._facts = outcome.facts
        self._loading_since = None
        self._tell(None)
        self._load_seconds = time.monotonic() - connected_at
        _log.info("the training pod is ready after %.1f s", time.monotonic() - self._started_at)
        return nodes

    def _check_gpu_use(self, outcome: Outcome) -> None:
        """Raise `GpuUnavailableError` if the pod cannot use the GPU that it holds. Another node may be better."""
        failure = outcome.failure
        if failure and failure.reason == Reason.GPU_UNAVAILABLE and self._mandate.analysis.gpus:
            raise GpuUnavailableError(failure.message)

    def _pause(self, watch: Watch, wait: MemberWait) -> None:
        self._loading_since = None
        ends_at = time.monotonic() + GPU_PAUSE_SECONDS
        while time.monotonic() < ends_at:
            self._follow(watch, wait)
            time.sleep(TICK_SECONDS)

    def _install(self, nodes: Nodes, digest: str, watch: Watch) -> None:
        assert self._request is not None
        try:
            with bundle_file(self._mandate.folder).open("rb") as bundle:
                outcome = nodes.install(Install(config=self._request.config, digest=digest), bundle, watch)
        except OSError as error:
            raise unusable(error) from None
        # In the site's own image, nothing of the job has run yet.
        self._check(outcome, tells_words=not self._mandate.analysis.image)

    def _check(self, outcome: Outcome, *, tells_words: bool = False) -> None:
        if outcome.failure is None:
            return
        mandate = self._mandate
        code = mandate.analysis.code
        libraries = outline(mandate.folder, code, mandate.config).libraries if code else {}
        raise error_of(outcome.failure, tells_words=tells_words or self.tells_words, libraries=libraries)

    def _follow(self, watch: Watch, wait: MemberWait | None) -> None:
        """Follow the start of a pod."""
        self._tick()
        watch()
        self._tell(wait or self._slow_start())

    def _tick(self) -> None:
        if self._is_closed or self._is_cancelled:
            raise Cancelled("the job has ended at this site")
        if self._loading_since is None:
            return
        seconds = time.monotonic() - self._loading_since
        self._tell(None if seconds > LONGEST_LOAD_SECONDS else self._slow_start())
        if seconds > self._may_load_seconds and is_room_wanted(self._mandate.folder):
            self._may_load_seconds *= 2  # so that a loading that is only slow ends at last
            raise Cancelled(f"the training pod has not loaded the job within {seconds:.0f} s, and gives way to another")

    def _slow_start(self) -> MemberWait | None:
        """Return the wait of a pod that nothing holds up. Once it has had to wait, it does so until it is ready."""
        is_slow = self._wait is not None or time.monotonic() - self._started_at > USUAL_START_SECONDS
        detail = "" if self._loading_since is None else _LOADING
        return MemberWait(cause=PodWait.START, detail=detail) if is_slow else None

    def _tell(self, wait: MemberWait | None) -> None:
        if wait != self._wait:
            self._wait = wait
            self._store_wait(wait)

    def _store_wait(self, wait: MemberWait | None) -> None:
        with suppress(OSError):  # the job then only lacks the reason
            store_wait(self._mandate.folder, wait)

    def _seconds_to_check(self) -> float:
        """Return when to look at the idle pod again."""
        if self._idle_seconds is None:
            return YIELD_SECONDS
        seconds_left = self._idle_since + self._idle_seconds - time.monotonic()
        return min(max(seconds_left, 0), YIELD_SECONDS)

    def _check_after(self, seconds: float | None) -> None:
        """Replace the timer that may delete an idle pod."""
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None
        if seconds is not None:
            self._timer = threading.Timer(seconds, self._end_idle)
            self._timer.daemon = True
            self._timer.start()

    def _end_idle(self) -> None:
        with self._lock:
            if self._timer is not threading.current_thread():  # a step has come meanwhile
                return
            seconds = self._seconds_to_check()
            is_due = self._is_closed or seconds == 0 or is_room_wanted(self._mandate.folder)
            self._check_after(None if is_due else seconds)
            if is_due or self._is_cancelled:  # only now, since `cancel` takes no lock, and its timer may be replaced
                self._end()

    def _end(self) -> None:
        if self._nodes is not None:
            self._nodes.close()
            self._nodes = None
        self._launcher.end()
