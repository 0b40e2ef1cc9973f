"""The interface of a *remote* trainer, whose code runs in another process: a script's, or a site's training pod.

- `facts` is all that this side knows of the trainer. It is renewed by each answer, and stays while there is no process.
- `step` computes a training or an evaluation. If there is no process, it first starts one, which *loads* the job.
- `state` is all that lasts from step to step. It stays on this side, so a new process answers as the last one would.
- `cancel` ends the process, whatever it does, and so frees its GPU.

Each wait calls a *watch* several times a second, which raises to give up; the process is then ended. A step gets its
watch as an argument. The first loading may lie deep within a constructor, and so takes it from `watching_load`.

The further ranks of a `TorchTrainer` only compute gradients, and have neither facts nor a state. Like a script, they
are `Children`.
"""

import math
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Annotated, Final, Generic, Literal, TypeAlias, TypeVar

from pydantic import Field
from typing_extensions import override

from fedjob_client._adapter import Adapted, Adapter, Method
from fedjob_client.errors import Cancelled
from fedjob_protocol._numerics.tensors import MAX_TENSORS
from fedjob_protocol.wire import Answer

CANCEL_SECONDS: Final = 60.0
"""The time for cancelled work to end by itself, where a new process would be costly."""

Watch: TypeAlias = Callable[[], None]
Count = Annotated[int, Field(ge=0, le=2**63 - 1)]
Request = TypeVar("Request")
Result = TypeVar("Result")
State = TypeVar("State")


class Facts(Answer):
    """The attributes of a trainer in another process."""

    examples: Count | None = None
    backend: Literal["cpu", "gpu"] | None = "cpu"
    """``None`` if it may still use a GPU."""
    halves: dict[str, Literal["BF16", "F16"]] = Field(default={}, max_length=MAX_TENSORS)
    only_reads: tuple[Method, ...] = Field(default=(), max_length=2)
    """The methods that may get `halves` in 16 bits."""


class RemoteTrainer(Adapted, ABC, Generic[Request, Result, State]):
    """A trainer in another process, seen from here. Only `cancel` and the facts are for a second thread."""

    state: State

    @property
    @abstractmethod
    def facts(self) -> Facts:
        """The last word of a process about its trainer."""

    @abstractmethod
    def step(self, request: Request, watch: Watch) -> Result:
        """Let a process compute a step from `state`, and keep the state that it leaves; raise `ClientError`."""

    @abstractmethod
    def cancel(self) -> None:
        """End the process, also while it loads. This does not block. A later step starts another."""

    @property
    def num_examples(self) -> int | None:
        """The number of training examples, if the trainer tells it."""
        return self.facts.examples

    @property
    def backend(self) -> str | None:
        """The device on which it computes."""
        return self.facts.backend

    @override
    def __adapter__(self) -> Adapter:
        facts = self.facts
        return Adapter(only_reads=facts.only_reads, halves=facts.halves)


def unwatched() -> None:
    """Wait without a limit."""


LOAD_WATCH: ContextVar[Watch] = ContextVar("load_watch", default=unwatched)


@contextmanager
def watching_load(watch: Watch) -> Iterator[None]:
    """Let ``watch`` follow the first loading of remote trainers, in the block and in its `asyncio.to_thread`."""
    token = LOAD_WATCH.set(watch)
    try:
        yield
    finally:
        LOAD_WATCH.reset(token)


def patient(watch: Watch, seconds: float) -> Watch:
    """Return a watch that passes a cancellation on only after some seconds, in which the work may still end."""
    give_up_at = math.inf

    def patient_watch() -> None:
        nonlocal give_up_at
        try:
            watch()
        except Cancelled:
            give_up_at = min(give_up_at, time.monotonic() + seconds)
            if time.monotonic() >= give_up_at:
                raise

    return patient_watch


def reload_watch(watch: Watch, last_load_seconds: float) -> Watch:
    """Return the watch for a loading within a step.

    It outlasts a cancellation of that step unless it hangs. Or rounds that follow quickly would let no loading end.
    """
    return patient(watch, last_load_seconds + CANCEL_SECONDS)
