"""Hold a job's trainer, and call it in a separate thread."""

import asyncio
import gc
import logging
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any, TypeVar

from fedjob_client.data.dataset import Dataset, Split
from fedjob_client.errors import (
    Cancelled,
    ClientError,
    GpuFailedError,
    end_of_traceback,
    explained,
    one_line,
    public_message,
    raised_by_user,
)
from fedjob_client.local.model_files import LoadedModel
from fedjob_client.tasks.machine import TrainerFailed
from fedjob_client.trainer import ClientContext, Trainer
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.errors import ErrorCode, Refusal
from fedjob_protocol.process import EXIT_FATAL, exit_now, leave_termination
from fedjob_protocol.reasons import Reason

Result = TypeVar("Result")

_log = logging.getLogger(__name__)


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

    def working_trainer(self, columns: tuple[str, ...] | None = None) -> Trainer:
        """Return a working trainer. Call it in the worker's thread: this may create one, which takes time.

        ``columns`` is the order of a task. A trainer that has read its examples in another one is replaced.
        """
        order = self.context.column_order
        if (columns and order and order.adopt(columns)) or self._has_failed:
            self.current_trainer = None
            gc.collect()  # memory, also a GPU's, may not be enough for two trainers
            self._has_failed = False
        if self.current_trainer is None:
            self.current_trainer = self._make()
        return self.current_trainer

    def use_trainer(self, function: Callable[[Trainer], Result], columns: tuple[str, ...] | None = None) -> Result:
        """Call a function with the trainer. If it raises, the next call gets a new trainer."""
        trainer = self.working_trainer(columns)
        try:
            return function(trainer)
        except Cancelled:
            raise
        except BaseException:
            self._has_failed = True
            raise


class Worker:
    """Runs functions in one thread, one at a time and in order.

    With ``hides_details``, failures only have the exception's type, since messages may quote the client's data.
    """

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
        return await self.run(partial(self._guarded, function, what))

    def _guarded(self, function: Callable[[], Result], what: str) -> Result | TrainerFailed:
        """Call a function. If it raises an exception, log it as a failure of the operation ``what``."""
        try:
            return function()
        except GpuFailedError as error:
            # This process cannot use the GPU any more. A new one gets the same task again.
            _log.error("%s failed", what, exc_info=error)
            leave_termination(os.environ, error.reason, str(error))
            exit_now(EXIT_FATAL)
        except Cancelled as error:
            _log.info("%s: %s", what, error)
            return TrainerFailed(reason=Reason.TRAINER_ERROR, message=one_line(error))
        except Exception as error:  # noqa: BLE001 - a trainer may raise anything
            return self._failure(error, what)
        except SystemExit as error:
            return self._failure(RuntimeError(f"the trainer called sys.exit({error.code})"), what)

    def _failure(self, error: Exception, what: str) -> TrainerFailed:
        reason = error.reason if isinstance(error, ClientError) else Reason.TRAINER_ERROR
        raised = raised_by_user(error)
        _log.error("%s: %s", what, one_line(error) if raised else error, exc_info=raised)
        if self.hides_details:
            return TrainerFailed(reason=reason, message=public_message(error) or type(raised or error).__name__)
        traceback = end_of_traceback(raised) if raised else ""
        return TrainerFailed(reason=reason, message=explained(error), traceback=traceback)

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
