"""Turn a training pod's failure into the member's error, of which the job's server may learn only a part.

Code that came with the job can put rows into any text. So unless the site's policy sends messages anyway, the server
gets only words that the member has chosen, and the name of the error's type.
"""

import logging
import re
from collections.abc import Collection
from typing import Final

from fedjob_agent._pods.launcher import Ending
from fedjob_client._pods.messages import Failure
from fedjob_client.errors import ClientError, ColumnError, NonFiniteError, RefusedError, _MisuseError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import Reason

SEE_LOG: Final = "the job's member.log at the site has the details"
_OF_TRAINERS: Final = frozenset(
    {
        Reason.ARCHITECTURE_MISMATCH,
        Reason.CHANNEL_LOST,
        Reason.CLIENTS_DISAGREE,
        Reason.CRASHED,
        Reason.GPU_OUT_OF_MEMORY,
        Reason.GPU_UNAVAILABLE,
        Reason.INVALID_SPEC,
        Reason.MODEL_UNCHANGED,
        Reason.SCRIPT_FAULT,
        Reason.STATE_LOST,
        Reason.STATE_NOT_STORABLE,
        Reason.UNSCALED,
    }
)
"""The reasons that a pod may give, besides those of refusals, data and trainers in general."""
_TYPE_NAME: Final = re.compile(r"[A-Za-z_][A-Za-z0-9_]{0,39}")

_log = logging.getLogger(__name__)


class PodError(_MisuseError):
    """A training pod has failed, or has sent an invalid answer."""


def error_of(failure: Failure, *, tells_words: bool, libraries: Collection[str]) -> ClientError:
    """Log a failure, and return its error.

    Args:
        failure: As the pod has sent it.
        tells_words: Whether the server may read what the pod calls public.
        libraries: Those that the job's code imports, which the server knows.
    """
    _log.error("in the training pod: %s\n%s", failure.message, failure.traceback)
    if missing := [name for name in failure.missing if name in libraries]:
        problem = f"it imports {shortened(missing, 10)}, which the image of the training pod lacks"
        return RefusedError(f"code: {problem}; list it in code.requirements, or name an image that has it")
    if failure.reason == Reason.NON_FINITE_UPDATE:
        error = NonFiniteError(failure.message)  # without the pod's public words
        error.step = failure.step  # only the member knows whether it may leave
        return error
    type_name = failure.type_name if _TYPE_NAME.fullmatch(failure.type_name) else "Exception"
    public = (tells_words and failure.public) or f"{type_name} in the training pod; {SEE_LOG}"
    if failure.reason == Reason.REFUSED_BY_SITE:
        return RefusedError(public)
    if failure.reason == Reason.DATA_ERROR:
        return ColumnError(failure.message, public)
    reason = Reason(failure.reason) if failure.reason in _OF_TRAINERS else Reason.TRAINER_ERROR
    return pod_error(reason, failure.message, public)


def invalid_answer(problem: object) -> PodError:
    """Return the error for an answer that the member does not accept. The problem may quote it."""
    public = "the training pod has sent an invalid answer"
    return pod_error(Reason.TRAINER_ERROR, f"{public}: {problem}", f"{public}; {SEE_LOG}")


def crash_error(ending: Ending, count: int) -> PodError:
    """Return the error for a step in which several pods have crashed."""
    if ending is Ending.OUT_OF_MEMORY:
        message = (
            f"the training pod has run out of memory {count} times; lower the batch size, or ask the site for more"
        )
        return pod_error(Reason.OOM_KILLED, message, message)
    message = f"the training pod has crashed {count} times; {SEE_LOG}"
    return pod_error(Reason.CRASHED, message, message)


def pod_error(reason: Reason, message: str, public: str) -> PodError:
    """Return an error with a message for the site, and another for a server that may not read that."""
    error = PodError(message)
    error.public = public
    vars(error)["reason"] = reason  # other errors have it in their class
    return error
