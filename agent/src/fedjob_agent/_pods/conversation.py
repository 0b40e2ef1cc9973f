"""The member's end of the link to one training pod: send a request, and read the replies up to its outcome."""

import math
import os
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import IO, Final

from pydantic import ValidationError

from fedjob_client._pods.link import redial
from fedjob_client._pods.messages import (
    Cancel,
    Charge,
    Charged,
    Collect,
    Finished,
    Follow,
    Hello,
    Install,
    Load,
    Model,
    Outcome,
    Progress,
    Reply,
    StateFile,
    Step,
    parse_reply,
)
from fedjob_client._pods.payloads import receive_blocks, send_blocks
from fedjob_client._pods.state import StoredState
from fedjob_client._remote.interface import CANCEL_SECONDS, Watch
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.training import TrainingProgress
from fedjob_client.errors import Cancelled, ClientError, RefusedError
from fedjob_client.trainer import Params
from fedjob_protocol._codes.routes import protocol_mismatch
from fedjob_protocol._codes.validation_errors import first_error
from fedjob_protocol._numerics.tensors import HALVES_KEY, encode_chunks
from fedjob_protocol._runtime.link import BLOCK_BYTES, FrameError, Link, LinkError
from fedjob_protocol._steps.api import StepTask

TICK_SECONDS: Final = 0.25
RESTART_SECONDS: Final = 60.0
"""The time for a pod's program to start again with the job's packages."""


def _refuse_charge(_examples: int) -> None:
    raise FrameError("it has asked to charge the privacy budget, which this step does not use")


def _losing_after(seconds: float) -> Watch:
    gives_up_at = time.monotonic() + seconds

    def watch() -> None:
        if time.monotonic() > gives_up_at:
            raise LinkError(f"a pod has not answered for {seconds:g} s")

    return watch


@dataclass(frozen=True, slots=True, kw_only=True)
class Call:
    """A step, and the member's part in it while the pod works."""

    task: StepTask
    model: LoadedModel | None
    progress: TrainingProgress
    max_bytes: int = 0
    """The limit for the outcome's payload."""
    charge: Callable[[int], None] = _refuse_charge
    """Writes a training on so many examples to the ledgers, or raises `ClientError`."""


class _Ending:
    """Asks a pod to end a step that was cancelled or may not be charged, and gives the pod up if it does not."""

    def __init__(self, link: Link, watch: Watch) -> None:
        self._link = link
        self._watch = watch
        self.cause: ClientError | Cancelled | None = None
        self._gives_up_at = math.inf

    def watch(self) -> None:
        if self.cause is None:
            self._attempt(self._watch)
        elif time.monotonic() > self._gives_up_at:
            raise self.cause

    def charge(self, call: Call, examples: int) -> None:
        if self.cause is None:  # otherwise the cancellation answers it
            self._attempt(lambda: call.charge(examples))
        if self.cause is None:
            self._link.send(Charged())

    def _attempt(self, function: Callable[[], None]) -> None:
        try:
            function()
        except (ClientError, Cancelled) as error:
            self.cause = error
            self._gives_up_at = time.monotonic() + CANCEL_SECONDS
            self._link.send(Cancel())


class Conversation:
    """One pod's link. After an exception, it is of no further use. ``tick`` raises if the member stops."""

    def __init__(self, link: Link, state: StoredState, tick: Callable[[], None]) -> None:
        self._link = link
        self._state = state
        self._tick = tick
        self._model: object = None
        """Identifies the model that the pod has."""
        self._initial: Params | None = None

    def greet(self, watch: Watch) -> None:
        """Wait for the pod's program; raise `RefusedError` if its image speaks another version."""
        self._await_frame(watch)
        try:
            hello = Hello.model_validate_json(self._link.receive())
        except ValidationError as error:
            raise FrameError(first_error(error.errors())) from None
        if problem := protocol_mismatch(str(hello.version), hello.release):
            raise RefusedError(f"image: {problem}")

    def send_bundle(self, request: Install, bundle: IO[bytes], watch: Watch) -> None:
        """Send a new pod the job's bundle in pieces."""

        def blocks() -> Iterator[bytes]:
            while block := bundle.read(BLOCK_BYTES):
                self._tick()
                watch()
                yield block

        bundle.seek(0)
        self._link.stream(request, blocks(), os.fstat(bundle.fileno()).st_size)

    def await_installation(self, watch: Watch) -> Outcome:
        """Wait until a pod with the bundle can load the job."""
        self._await_frame(watch)
        reply = self._reply()
        if not isinstance(reply, Outcome):
            raise FrameError(f"it has sent {reply.kind} while it installed the job")
        self._link.payload(0)
        if reply.restarts:
            self._reconnect(watch)
        return reply

    def load(self, request: Load | Follow, watch: Watch) -> Outcome:
        """Give a new pod its state and its job."""
        self._state.send(self._link)
        self._link.send(request)
        while True:
            self._await_frame(watch)
            match reply := self._reply():
                case StateFile():
                    self._state.receive(self._link, reply.name)
                case Outcome():
                    self._payload_of(reply, 0)
                    return reply
                case _:
                    raise FrameError(f"it has sent {reply.kind} while it loaded the job")

    def step(self, call: Call, watch: Watch, store_others: Callable[[], None]) -> tuple[Outcome, memoryview]:
        """Return the outcome of a step with its payload, once the state that it has left is stored.

        If the client has further pods, ``store_others`` is called between the end of the work and this pod's files.
        """
        if call.model is not None:
            self._send_model(call.model)
        self._link.send(Step(task=call.task, has_model=call.model is not None))
        ending = _Ending(self._link, watch)
        while True:
            self._await_frame(ending.watch)
            match reply := self._reply():
                case StateFile():
                    self._state.receive(self._link, reply.name)
                case Progress():
                    call.progress.epoch = reply.epoch
                    call.progress.metrics = dict(reply.metrics)
                case Charge():
                    ending.charge(call, reply.examples)
                case Finished():
                    store_others()
                    self._link.send(Collect())
                case Outcome():
                    payload = self._payload_of(reply, call.max_bytes)
                    if isinstance(ending.cause, ClientError):
                        raise ending.cause
                    return reply, payload

    def collect(self, silence_seconds: float) -> tuple[str, ...]:
        """Store the files that a further pod has changed, and return the names of those that it has removed."""
        self._link.send(Collect())
        while True:
            self._await_frame(_losing_after(silence_seconds))
            match reply := self._reply():
                case StateFile():
                    self._state.receive(self._link, reply.name)
                case Outcome():
                    self._link.payload(0)
                    return reply.removed
                case _:
                    raise FrameError(f"a further pod has sent {reply.kind} in place of its files")

    def check_silent(self) -> None:
        """Raise `LinkError` if a pod that was asked nothing is lost."""
        if self._link.wait(0):
            raise FrameError(f"a further pod has sent {self._reply().kind} without a request")

    def close(self) -> None:
        """Close the link, which ends the pod's program."""
        self._link.close()

    def _reconnect(self, watch: Watch) -> None:
        self._link.close()
        gives_up_at = time.monotonic() + RESTART_SECONDS
        while True:
            self._tick()
            watch()
            try:
                self._link = redial(self._link)
                break
            except LinkError:
                if time.monotonic() > gives_up_at:
                    raise
            time.sleep(TICK_SECONDS)
        try:
            self.greet(watch)
        except RefusedError as error:  # the job's packages have run, so the server must not read these words
            raise FrameError(str(error)) from None

    def _send_model(self, model: LoadedModel) -> None:
        """Send a model unless the pod has it, as after the evaluation of the round before."""
        if model.initial is not None and model.initial is not self._initial:
            self._send_arrays(Model(digest="", is_initial=True), model.initial, {})
            self._initial = model.initial
        identity = (model.digest, dict(model.halves), model.arrays is not None)
        if identity == self._model:
            return
        about = Model(digest=model.digest, round=model.round, metadata=dict(model.metadata))
        self._send_arrays(about, model.params, {HALVES_KEY: ""} if model.halves else {})
        if model.arrays is not None:
            self._send_arrays(Model(digest=model.digest, is_state=True), model.arrays, {})
        self._model = identity

    def _send_arrays(self, about: Model, arrays: Params, metadata: Mapping[str, str]) -> None:
        send_blocks(self._link, about, tuple(encode_chunks(arrays, metadata)))

    def _await_frame(self, watch: Watch) -> None:
        while True:
            self._tick()
            watch()
            if self._link.wait(TICK_SECONDS):
                return

    def _payload_of(self, outcome: Outcome, max_bytes: int) -> memoryview:
        payload = receive_blocks(self._link, max_bytes)
        self._state.remove(outcome.removed)
        return payload

    def _reply(self) -> Reply:
        try:
            return parse_reply(self._link.receive())
        except ValidationError as error:
            raise FrameError(first_error(error.errors())) from None
