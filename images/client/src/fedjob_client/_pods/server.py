"""In a training pod: answer the member's messages, while another thread runs the job's code."""

import queue
import socket
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from pydantic import ValidationError
from typing_extensions import override

from fedjob_client._differential.budget import Receipt
from fedjob_client._differential.mechanism import Mechanism
from fedjob_client._pods.messages import (
    MAX_MISSING,
    Cancel,
    Charge,
    Charged,
    Collect,
    Failure,
    Finished,
    Follow,
    Hello,
    Install,
    Load,
    Model,
    Outcome,
    Progress,
    StateFile,
    Step,
    parse_request,
)
from fedjob_client._pods.payloads import receive_blocks, send_blocks, skip_payload
from fedjob_client._pods.pod_job import Answered, MissingLibrariesError, PodJob
from fedjob_client._pods.state import WorkingState, write_file
from fedjob_client._remote.disk_space import DiskError
from fedjob_client._scripts.trainer import TENSOR_FOLDER
from fedjob_client._tasks.machine import TrainerFailed
from fedjob_client._tasks.trainer_thread import Worker
from fedjob_client._training.model_files import LoadedModel, decoded
from fedjob_client._training.training import TrainingProgress
from fedjob_client.errors import Cancelled, NodeLostError, NonFiniteError, public_message, raised_by_user
from fedjob_client.trainer import Params
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._codes.routes import PROTOCOL_VERSION, __version__
from fedjob_protocol._codes.validation_errors import first_error
from fedjob_protocol._numerics.tensors import decode
from fedjob_protocol._privacy.settings import Spending
from fedjob_protocol._runtime.link import Link
from fedjob_protocol._tables.preparation import preparation_of
from fedjob_protocol.wire import MAX_MESSAGE

PROGRESS_SECONDS: Final = 1.0


class _Worker(Worker):
    """Also keeps the exception behind a failure."""

    error: Exception | None = None

    @override
    def _failure(self, error: Exception, what: str) -> TrainerFailed:
        self.error = error
        return super()._failure(error, what)


class Server:
    """Serves one member. Only the thread that calls `serve` uses the link."""

    def __init__(self, link: Link, root: Path) -> None:
        self._link = link
        self._job = PodJob(root, self._charge)
        self._state: WorkingState | None = None
        self._model: LoadedModel | None = None
        self._initial: Params | None = None
        self._disk_error: DiskError | None = None
        """Set if the last model has found no room. Its steps fail with that."""
        self._worker = _Worker()
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="worker")
        self._progress = TrainingProgress()
        self._charges = queue.SimpleQueue[Charge]()
        self._is_charged = queue.SimpleQueue[bool]()
        self._must_restart = False
        self._has_followers = False
        self._woken, self._waker = socket.socketpair()

    def serve(self) -> None:
        """Serve until the link raises `LinkError`, or the program has to start again with the job's packages."""
        link = self._link
        link.send(Hello(version=PROTOCOL_VERSION, release=__version__))
        while not self._must_restart:
            if link.wait(None):
                self._take(link.receive())

    def _take(self, text: bytes) -> None:
        link = self._link
        try:
            request = parse_request(text)
        except ValidationError as error:
            link.payload(link.unread)
            message = first_error(error.errors())[:MAX_MESSAGE]
            link.send(Outcome(failure=Failure(reason=Reason.INVALID_SPEC, message=message)))
            return
        match request:
            case StateFile():
                write_file(link, self._job.arrivals, request.name)
            case Install():
                write_file(link, self._job.bundle.parent, self._job.bundle.name)
                self._run("installing the job's bundle", partial(self._job.install, request))
            case Load():
                self._state = WorkingState(self._job.place_state(request.config))
                self._run("loading the job", partial(self._job.load, request))
                self._has_followers = request.node is not None
            case Follow():
                self._state = WorkingState(self._job.place_state(request.config, TENSOR_FOLDER))
                self._run("following the first pod", partial(self._job.follow, request))
            case Collect() if self._state:
                link.send(Outcome(removed=self._state.send_changes(link)))
            case Model():
                self._disk_error = None
                try:
                    self._take_model(request)
                except DiskError as error:
                    self._disk_error = error
                    skip_payload(link)
            case Step():
                model = replace(self._model, initial=self._initial) if request.has_model and self._model else None
                self._progress = TrainingProgress()
                self._run(f"round {request.task.round}", partial(self._answer, request, model))
            case Cancel() | Charged() | Collect():  # its step has ended meanwhile
                pass

    def _answer(self, step: Step, model: LoadedModel | None) -> Answered:
        if self._disk_error is not None:
            raise self._disk_error
        return self._job.answer(step.task, model, self._progress)

    def _take_model(self, request: Model) -> None:
        link = self._link
        if request.is_initial:
            self._initial, _ = decode(receive_blocks(link, link.unread))
            return
        if request.is_state:
            assert self._model is not None
            arrays, _ = decode(link.payload(link.unread))
            self._model = replace(self._model, arrays=arrays)
            return
        self._model = None  # frees its memory first
        data = receive_blocks(link, link.unread)
        model = decoded(data, request.digest, request.round, is_checkpoint=True, halves=True)
        self._model = replace(model, metadata=request.metadata, preparation=preparation_of(request.metadata))

    def _run(self, what: str, work: Callable[[], Answered]) -> None:
        """Do some work in the other thread, and send the state that it has left, and then its outcome."""
        self._worker.error = None
        self._is_charged = queue.SimpleQueue()
        future = self._thread.submit(self._worker.guarded, work, what)
        future.add_done_callback(lambda _: self._wake())
        self._attend(future)
        result = future.result()
        if isinstance(result, TrainerFailed):
            result = Answered(Outcome(failure=_failure_of(result, self._worker.error)))
        if self._has_followers:
            self._await_turn()
        removed = self._state.send_changes(self._link) if self._state else ()
        outcome = result.outcome.model_copy(update={"facts": self._job.facts, "removed": removed})
        send_blocks(self._link, outcome, result.blocks)
        self._must_restart = outcome.restarts

    def _await_turn(self) -> None:
        """Wait until the member has the files of the further pods, which the state of this one names."""
        self._link.send(Finished())
        while True:
            if self._link.wait(None) and isinstance(parse_request(self._link.receive()), Collect):
                return

    def _attend(self, future: "Future[Answered | TrainerFailed]") -> None:
        """Pass on progress, charges and a cancellation until the work has ended."""
        link = self._link
        progress = self._progress
        told_epoch = progress.epoch
        while not future.done():
            if link.wait(PROGRESS_SECONDS, self._woken):
                request = parse_request(link.receive())
                progress.is_cancelled |= isinstance(request, Cancel)
                self._is_charged.put(isinstance(request, Charged))
            with suppress(BlockingIOError):
                self._woken.recv(1024, socket.MSG_DONTWAIT)  # so that the next wait blocks again
            while not self._charges.empty():
                link.send(self._charges.get())
            if progress.epoch != told_epoch:
                told_epoch = progress.epoch
                link.send(Progress(epoch=max(told_epoch, 0), metrics=progress.metrics))

    def _charge(self, _round: int, mechanism: Mechanism) -> Receipt:
        """In the other thread: wait until the member has written the ledgers. It adds the real receipt itself."""
        self._charges.put(Charge(examples=mechanism.examples))
        self._wake()
        if not self._is_charged.get():
            raise Cancelled("the site has not allowed the training")
        return Receipt(spending=Spending(epsilon=0.0), proof={})

    def _wake(self) -> None:
        self._waker.send(b".")


def _failure_of(failed: TrainerFailed, error: Exception | None) -> Failure:
    """Describe a failure; ``error`` is absent after a cancellation."""
    public = public_message(error) if error else None
    return Failure(
        reason=failed.reason,
        type_name=type(raised_by_user(error) or error).__name__ if error else Cancelled.__name__,
        message=failed.message[:MAX_MESSAGE],
        public=public[:MAX_MESSAGE] if public else None,
        traceback=failed.traceback,
        missing=error.names[:MAX_MISSING] if isinstance(error, MissingLibrariesError) else (),
        step=error.step if isinstance(error, NonFiniteError) else None,
        has_lost_node=isinstance(error, NodeLostError),
    )
