"""Keep a training pod ready for a member's steps: start it when it is needed, replace it, and delete it when idle.

Each step starts from the state that the member has stored, so a new pod gives the same answer as the last one would.
"""

import logging
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final, TypeVar

from fedjob_agent._pods.conversation import TICK_SECONDS, Call, Conversation
from fedjob_agent._pods.failures import crash_error, error_of, invalid_answer
from fedjob_agent._pods.launcher import Ending, Launcher
from fedjob_agent._policy.member_wait import MemberWait, is_room_wanted, store_wait
from fedjob_client._pods.link import FrameError, LinkError
from fedjob_client._pods.messages import Facts, Load, Outcome, Step
from fedjob_client._pods.state import StoredState
from fedjob_client._policy.job_code import outline
from fedjob_client._policy.mandate import Mandate
from fedjob_client._training.model_files import LoadedModel
from fedjob_client.errors import Cancelled, GpuUnavailableError, RefusedError
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._federation.jobs import JobFile, PodWait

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


class TrainingPod:
    """The pod of one job. Its methods block, and raise `ClientError` or `Cancelled`."""

    def __init__(self, mandate: Mandate, launcher: Launcher) -> None:
        assert mandate.pods is not None
        self._mandate = mandate
        self._idle_seconds = mandate.pods.idle_seconds
        self._launcher = launcher
        self.facts = Facts()
        """The last word of a pod about its trainer. It stays while there is no pod."""
        self._job: tuple[Load, StoredState] | None = None
        self._conversation: Conversation | None = None
        self._lock = threading.Lock()
        self._timer: threading.Timer | None = None
        self._is_closed = False
        self._is_released = False
        self._wait: MemberWait | None = None
        self._loading_since: float | None = None
        self._started_at = 0.0
        self._idle_since = 0.0
        self._store_wait(None)  # an earlier member may have left one

    def load(self, request: Load, state: StoredState) -> None:
        """Start a pod, and let it load the job."""
        self._job = (request, state)
        self._with_pod(lambda _: None, Call())

    def step(self, request: Step, model: LoadedModel | None, call: Call) -> tuple[Outcome, memoryview]:
        """Return the outcome of a step with its payload. If the pod is lost, another repeats the step."""

        def ask(conversation: Conversation) -> tuple[Outcome, memoryview]:
            outcome, payload = conversation.step(request, model, call)
            self._check_gpu_use(outcome)
            self.facts = outcome.facts or self.facts
            return outcome, payload

        outcome, payload = self._with_pod(ask, call)
        call.progress.check_cancelled()
        self._check(outcome)
        return outcome, payload

    def release(self) -> None:
        """Delete the pod as soon as it has no work. This does not block."""
        self._is_released = True
        self._check_after(0)

    def close(self) -> None:
        """Stop any work, and delete the pod."""
        self._is_closed = True
        with self._lock:
            self._end()

    @property
    def tells_words(self) -> bool:
        """True if texts from the pod may reach the server: the site allows that, or the job has brought no code."""
        assert self._job is not None
        request, _ = self._job
        scope = self._mandate.analysis
        return request.report.errors == "message" or not (scope.code or scope.image)

    def _with_pod(self, ask: Callable[[Conversation], Result], call: Call) -> Result:
        with self._lock:
            self._check_after(None)
            self._is_released = False
            try:
                return self._until_answered(ask, call)
            finally:
                self._loading_since = None
                self._tell(None)
                self._idle_since = time.monotonic()
                self._check_after(0 if self._is_released else self._seconds_to_check())

    def _until_answered(self, ask: Callable[[Conversation], Result], call: Call) -> Result:
        crashes = 0
        while True:
            try:
                return ask(self._conversation or self._start(call))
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
                self._pause(call, MemberWait(cause=PodWait.GPU_UNUSED, detail=str(error)))
            except FrameError as error:
                self._end()
                raise invalid_answer(error) from None
            except BaseException as error:
                is_still_queued = isinstance(error, Cancelled) and self._conversation is None
                if not is_still_queued:  # the pod's state may differ from the stored one
                    self._end()
                raise

    def _start(self, call: Call) -> Conversation:
        assert self._job is not None
        request, state = self._job
        self._started_at = time.monotonic()
        self._loading_since = None
        self._watch(call, None)
        link = self._launcher.connect(partial(self._watch, call))
        self._loading_since = time.monotonic()
        self._conversation = conversation = Conversation(link, state, self._tick)
        outcome = conversation.load(request, self._archive(), call)
        self._check_gpu_use(outcome)
        self._check(outcome)
        if outcome.facts is None:
            raise FrameError("it has loaded the job without describing its trainer")
        self.facts = outcome.facts
        self._loading_since = None
        self._tell(None)
        call.progress.epoch = 0
        _log.info("the training pod is ready after %.1f s", time.monotonic() - self._started_at)
        return conversation

    def _check_gpu_use(self, outcome: Outcome) -> None:
        """Raise `GpuUnavailableError` if the pod cannot use the GPU that it holds. Another node may be better."""
        failure = outcome.failure
        if failure and failure.reason == Reason.GPU_UNAVAILABLE and self._mandate.analysis.gpus:
            raise GpuUnavailableError(failure.message)

    def _pause(self, call: Call, wait: MemberWait) -> None:
        self._loading_since = None
        ends_at = time.monotonic() + GPU_PAUSE_SECONDS
        while time.monotonic() < ends_at:
            self._watch(call, wait)
            time.sleep(TICK_SECONDS)

    def _archive(self) -> bytes:
        if self._mandate.analysis.code is None:
            return b""
        try:
            return (self._mandate.folder / JobFile.CODE.value).read_bytes()
        except OSError as error:
            raise RefusedError(f"code: the archive cannot be used: {error.strerror}; submit the job again") from None

    def _check(self, outcome: Outcome) -> None:
        if outcome.failure is None:
            return
        mandate = self._mandate
        code = mandate.analysis.code
        libraries = outline(mandate.folder, code, mandate.config).libraries if code else {}
        raise error_of(outcome.failure, tells_words=self.tells_words, libraries=libraries)

    def _watch(self, call: Call, wait: MemberWait | None) -> None:
        """Follow the start of a pod."""
        self._tick()
        call.progress.check_cancelled()
        self._tell(wait or self._slow_start())

    def _tick(self) -> None:
        if self._is_closed:
            raise Cancelled("the site's client is stopping")
        if self._loading_since is not None:
            hangs = time.monotonic() - self._loading_since > LONGEST_LOAD_SECONDS
            self._tell(None if hangs else self._slow_start())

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
            if is_due or self._is_released:  # only now, since `release` takes no lock, and its timer may be replaced
                self._end()

    def _end(self) -> None:
        if self._conversation is not None:
            self._conversation.close()
            self._conversation = None
        self._launcher.end()
