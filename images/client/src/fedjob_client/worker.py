"""Hold a job's trainer, and call it in a separate thread."""

import asyncio
import gc
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any, TypeVar

from fedjob_client.data.dataset import Dataset, Split
from fedjob_client.errors import Cancelled
from fedjob_client.task_machine import TrainerFailed
from fedjob_client.trainer import ClientContext, Trainer
from fedjob_client.training import guarded
from fedjob_client.transfer import LoadedModel
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.errors import ErrorCode, Refusal

Result = TypeVar("Result")


class Loaded:
    """A job with its trainer and model in memory. A trainer that failed is replaced by a new one."""

    def __init__(
        self, config: ClientConfig, context: ClientContext, make: Callable[[], Trainer], model: LoadedModel | None
    ) -> None:
        self.config = config
        self.context = context
        self.model = model
        """The job's model file, if it has one."""
        self._make = make
        self._has_failed = False
        self.current_trainer: Trainer | None = make()
        """The trainer, which may have failed; ``None`` while a new one is created."""

    @property
    def trainer(self) -> Trainer:
        """The current trainer, for reading its attributes.

        Raises:
            Refusal: ``unavailable``: it failed, and the next one is not ready.
        """
        if (trainer := self.current_trainer) is None:
            raise Refusal(ErrorCode.UNAVAILABLE, "the trainer failed, and a new one is not ready yet")
        return trainer

    def held_out(self) -> Split:
        """Return the client's held-out examples; raise `DataError` if it has none."""
        dataset = getattr(self.trainer, "dataset", None)
        return (dataset if isinstance(dataset, Dataset) else self.context.load_data()).test

    def working_trainer(self) -> Trainer:
        """Return a working trainer. Call it in the worker's thread: this may create one, which takes time."""
        if self._has_failed:
            self.current_trainer = None
            gc.collect()  # memory, also a GPU's, may not be enough for two trainers
            self._has_failed = False
        if self.current_trainer is None:
            self.current_trainer = self._make()
        return self.current_trainer

    def use_trainer(self, function: Callable[[Trainer], Result]) -> Result:
        """Call a function with the trainer. If it raises, the next call gets a new trainer."""
        trainer = self.working_trainer()
        try:
            return function(trainer)
        except Cancelled:
            raise
        except BaseException:
            self._has_failed = True
            raise


class Worker:
    """Runs functions in one thread, one at a time and in order. ``hides_details`` is as in `guarded`."""

    def __init__(self, *, hides_details: bool = False) -> None:
        self.hides_details = hides_details
        self._pool = ThreadPoolExecutor(1, thread_name_prefix="worker")
        self._waiting: set[asyncio.Future[Any]] = set()

    async def run(self, function: Callable[[], Result]) -> Result:
        """Return the result of a function.

        If the caller is cancelled, the function is not called, or its result is dropped if it is running already.

        Raises:
            Refusal: ``unavailable``: the client is stopping.
        """
        future = asyncio.wrap_future(self._pool.submit(_contained, function))
        self._waiting.add(future)
        try:
            return await future
        except asyncio.CancelledError:
            caller = asyncio.current_task()
            if caller is not None and caller.cancelling():
                raise
            raise Refusal(ErrorCode.UNAVAILABLE, "this client is stopping") from None
        finally:
            self._waiting.discard(future)

    async def call_trainer(self, function: Callable[[], Result], what: str) -> Result | TrainerFailed:
        """Return the result of a function that calls the trainer, or a `TrainerFailed` if it raises."""
        return await self.run(partial(guarded, function, what, hides_details=self.hides_details))

    def stop_waiting(self) -> None:
        """Refuse all waiting calls. A running function continues, which may take a long time."""
        for future in self._waiting:
            future.cancel()


def _contained(function: Callable[[], Result]) -> Result:
    """Call a function; replace exceptions such as `SystemExit`, which would end the event loop."""
    try:
        return function()
    except Exception:
        raise
    except BaseException as error:
        raise RuntimeError(f"{type(error).__name__}: {error}") from error
