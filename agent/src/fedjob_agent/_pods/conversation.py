"""The member's end of the link to one training pod: send a request, and read the replies up to its outcome."""

import math
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final

from pydantic import ValidationError

from fedjob_client._datasets.parameters import first_error
from fedjob_client._pods.link import FrameError, Link
from fedjob_client._pods.messages import (
    Cancel,
    Charge,
    Charged,
    Hello,
    Load,
    Model,
    Outcome,
    Progress,
    Reply,
    StateFile,
    Step,
    parse_reply,
)
from fedjob_client._pods.state import StoredState
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.training import TrainingProgress
from fedjob_client.errors import Cancelled, ClientError, RefusedError
from fedjob_client.trainer import Params
from fedjob_protocol._codes.routes import protocol_mismatch
from fedjob_protocol._numerics.tensors import HALVES_KEY, encode_chunks

TICK_SECONDS: Final = 0.25
CANCEL_SECONDS: Final = 60.0
"""The time for a cancelled step to end, after which its pod is given up."""


def _refuse_charge(_examples: int) -> None:
    raise FrameError("it has asked to charge the privacy budget, which this step does not use")


@dataclass(frozen=True, slots=True, kw_only=True)
class Call:
    """The member's part in a request, while the pod works on it."""

    progress: TrainingProgress = field(default_factory=TrainingProgress)
    max_bytes: int = 0
    """The limit for the outcome's payload."""
    charge: Callable[[int], None] = _refuse_charge
    """Writes a training on so many examples to the ledgers, or raises `ClientError`."""


class Conversation:
    """One pod's link. After an exception, it is of no further use. ``tick`` raises if the member stops."""

    def __init__(self, link: Link, state: StoredState, tick: Callable[[], None]) -> None:
        self._link = link
        self._state = state
        self._tick = tick
        self._model: object = None
        """Identifies the model that the pod has."""
        self._initial: Params | None = None

    def load(self, request: Load, archive: bytes, call: Call) -> Outcome:
        """Give a new pod its state and its job; raise `RefusedError` if its image speaks another version."""
        while not self._link.wait(TICK_SECONDS):
            self._tick()
        try:
            hello = Hello.model_validate_json(self._link.receive())
        except ValidationError as error:
            raise FrameError(first_error(error.errors())) from None
        if problem := protocol_mismatch(str(hello.version), hello.release):
            raise RefusedError(f"image: {problem}")
        self._state.send(self._link)
        self._link.send(request, [archive], len(archive))
        outcome, _ = self._outcome(call, may_cancel=False)
        return outcome

    def step(self, request: Step, model: LoadedModel | None, call: Call) -> tuple[Outcome, memoryview]:
        """Return the outcome of a step with its payload, once the state that it has left is stored."""
        if model is not None:
            self._send_model(model)
        self._link.send(request)
        return self._outcome(call, may_cancel=True)

    def close(self) -> None:
        """Close the link, which ends the pod's program."""
        self._link.close()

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
        blocks = tuple(encode_chunks(arrays, metadata))
        self._link.send(about, blocks, sum(map(len, blocks)))

    def _outcome(self, call: Call, *, may_cancel: bool) -> tuple[Outcome, memoryview]:
        link = self._link
        gives_up_at = math.inf
        refusal: ClientError | None = None
        while True:
            self._tick()
            wants_end = refusal is not None or (may_cancel and call.progress.is_cancelled)
            if wants_end and gives_up_at == math.inf:
                link.send(Cancel())
                gives_up_at = time.monotonic() + CANCEL_SECONDS
            if time.monotonic() > gives_up_at:
                raise refusal or Cancelled("the training was cancelled, and its pod has not stopped it")
            if not link.wait(TICK_SECONDS):
                continue
            match reply := self._reply():
                case StateFile():
                    self._state.receive(link, reply.name)
                case Progress():
                    call.progress.epoch = reply.epoch
                    call.progress.metrics = dict(reply.metrics)
                case Charge():
                    if not wants_end:  # otherwise the cancellation answers it
                        refusal = self._charge(call, reply)
                case Outcome():
                    payload = link.payload(call.max_bytes)
                    self._state.remove(reply.removed)
                    if refusal is not None:
                        raise refusal
                    return reply, payload

    def _charge(self, call: Call, charge: Charge) -> ClientError | None:
        """Let a training begin, or return why it may not."""
        try:
            call.charge(charge.examples)
        except ClientError as error:
            return error
        self._link.send(Charged())
        return None

    def _reply(self) -> Reply:
        try:
            return parse_reply(self._link.receive())
        except ValidationError as error:
            raise FrameError(first_error(error.errors())) from None
