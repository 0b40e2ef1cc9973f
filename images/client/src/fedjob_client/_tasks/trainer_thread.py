"""Call trainers in a separate thread.

A training may block for minutes, while the event loop has to answer probes and transfer models. All calls of a
process's trainers therefore go through one `Worker`, which also turns their exceptions into failures for the status.
"""

import asyncio
import logging
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NoReturn, TypeVar

from fedjob_client._tasks.machine import TrainerFailed
from fedjob_client.errors import (
    Cancelled,
    ClientError,
    GpuAssertError,
    GpuFailedError,
    GpuUnavailableError,
    end_of_traceback,
    explained,
    one_line,
    public_message,
    raised_by_user,
)
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._runtime.full_volumes import with_full_volume
from fedjob_protocol._runtime.process import EXIT_FATAL, exit_now, leave_termination
from fedjob_protocol.config import TERMINATION_LOG_VARIABLE

Result = TypeVar("Result")

_log = logging.getLogger(__name__)


class Worker:
    """Runs functions in one thread, one at a time and in order.

    With ``hides_details``, failures only have the exception's type, since messages may quote the client's data.
    """

    def __init__(self, *, hides_details: bool = False) -> None:
        self.hides_details = hides_details
        self._pool = ThreadPoolExecutor(1, thread_name_prefix="worker")
        self._waiting: set[asyncio.Future[Any]] = set()
        self._failed_assert: GpuAssertError | None = None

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
            # Either the caller was cancelled, or only the future was, by `stop_waiting`.
            caller = asyncio.current_task()
            if caller is not None and caller.cancelling():
                raise
            raise Refusal(ErrorCode.UNAVAILABLE, "this client is stopping") from None
        finally:
            self._waiting.discard(future)

    def guarded(self, function: Callable[[], Result], what: str) -> Result | TrainerFailed:
        """Call a function. If it raises an exception, log it as a failure of the operation ``what``."""
        if self._failed_assert:
            _exit_without_gpu(self._failed_assert)
        try:
            return function()
        except GpuAssertError as error:
            self._failed_assert = error  # the job learns of it as of any exception, and the next call ends the process
            return self._failure(error, what)
        except GpuFailedError as error:
            _log.error("%s failed", what, exc_info=error)
            _exit_without_gpu(error)
        except GpuUnavailableError as error:
            failure = self._failure(error, what)
            if TERMINATION_LOG_VARIABLE in os.environ:  # the operator replaces it; a site's member does so itself
                _exit_without_gpu(error)
            return failure
        except Cancelled as error:
            _log.info("%s: %s", what, error)
            return TrainerFailed(reason=Reason.TRAINER_ERROR, message=one_line(error))
        except Exception as error:  # noqa: BLE001 - a trainer may raise anything
            return self._failure(error, what)
        except SystemExit as error:
            return self._failure(RuntimeError(f"the trainer called sys.exit({error.code})"), what)

    def _failure(self, error: Exception, what: str) -> TrainerFailed:
        reason = error.reason if isinstance(error, ClientError) else Reason.TRAINER_ERROR
        user_error = raised_by_user(error)  # None for our own errors, which need no traceback
        text = one_line(error) if user_error else str(error)
        _log.error("%s: %s", what, with_full_volume(text), exc_info=user_error)
        if self.hides_details:
            type_name = type(user_error or error).__name__
            return TrainerFailed(reason=reason, message=public_message(error) or type_name)
        traceback = end_of_traceback(user_error) if user_error else ""
        return TrainerFailed(reason=reason, message=explained(error), traceback=traceback)

    def stop_waiting(self) -> None:
        """Refuse all waiting calls. A running function continues, which may take a long time."""
        for future in self._waiting:
            future.cancel()


def _exit_without_gpu(error: ClientError) -> NoReturn:
    """End a process that cannot use its GPU any more. A new one gets the same task again."""
    leave_termination(os.environ, error.reason, str(error))  # tells the operator why the pod ends
    exit_now(EXIT_FATAL)


def _contained(function: Callable[[], Result]) -> Result:
    """Call a function; replace exceptions such as `SystemExit`, which would end the event loop."""
    try:
        return function()
    except Exception:
        raise
    except BaseException as error:
        raise RuntimeError(f"{type(error).__name__}: {error}") from error
