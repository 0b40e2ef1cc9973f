"""Exceptions of the client, and how they are described in a job's status.

A *member* is a client that another organisation, a *site*, runs. Its errors may quote patient data, so
`public_message` selects the text that the job's server may read.
"""

import os
import sysconfig
import traceback
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from typing import ClassVar, Final

from typing_extensions import override

from fedjob_protocol._codes.errors import FedJobError
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._packages import OUR_PACKAGES
from fedjob_protocol._runtime.full_volumes import with_full_volume
from fedjob_protocol._user_code.settings import has_code
from fedjob_protocol._user_code.workspace import is_shared_input, missing_input, with_users_paths
from fedjob_protocol.aggregator_api import MAX_TRACEBACK

DOWNLOAD_ORIGINS: Final[dict[str, str]] = {}
"""URL for each folder of downloads. Messages show it, since the user never named the folder."""


class ClientError(FedJobError):
    """Base of the errors that a job's status shows: a one-line message and a reason."""

    reason: ClassVar[Reason] = Reason.CRASHED

    @override
    def __str__(self) -> str:
        text = super().__str__()
        for folder, url in tuple(DOWNLOAD_ORIGINS.items()):
            text = text.replace(folder, url)
        return text


class DataError(ClientError):
    """The data cannot be read or do not fit the model."""

    reason = Reason.DATA_ERROR


class ColumnError(DataError):
    """A table does not fit the job. ``public`` says so without quoting the file, so that a server may read it."""

    def __init__(self, message: str, public: str | None = None) -> None:
        super().__init__(message)
        self.public = public or message


class TrainerError(ClientError):
    """A trainer cannot be loaded, raised an exception or returned an invalid result."""

    reason = Reason.TRAINER_ERROR


class StateError(TrainerError):
    """A restart would lose a trainer's state. ``public`` says so without the names of attributes."""

    def __init__(self, message: str, public: str) -> None:
        super().__init__(message)
        self.public = public


class _MisuseError(TrainerError):
    """An algorithm breaks a rule of its interface. ``public`` says so without the details, which may tell of data."""

    def __init__(self, public: str, *details: str) -> None:
        super().__init__("; ".join([public, *details]))
        self.public = public


class ScriptFaultError(_MisuseError):
    """A script would give a wrong model or wrong metrics. No other attempt would mend that, so the job fails."""

    reason = Reason.SCRIPT_FAULT


class TensorsLostError(_MisuseError):
    """A rank cannot read the tensors of its script's state."""

    reason = Reason.STATE_LOST


class UnscaledError(_MisuseError):
    """A built-in model's features are too large for its learning rate."""

    reason = Reason.UNSCALED


class IdleError(_MisuseError):
    """A trainer shows no sign of a training, which masks would hide from the job."""

    reason = Reason.MODEL_UNCHANGED


class LostEntryError(_MisuseError):
    """Rounding loses the change of one of a model's constants, which masks would hide from the job."""

    reason = Reason.CHANNEL_LOST


class ArchitectureError(ClientError):
    """The initial checkpoint has other tensors than the trainer's model."""

    reason = Reason.ARCHITECTURE_MISMATCH


class ModelError(ClientError):
    """The model to serve cannot be fetched."""

    reason = Reason.TRANSFER_FAILED


class StoreUnreachableError(ClientError):
    """An object store or a database does not answer. The client is started again, or asked again if it is a member."""

    reason = Reason.TRANSFER_FAILED


class NodeLostError(ClientError):
    """One of a client's nodes is gone, or has not come. That is no fault of the trainer."""


class NonFiniteError(TrainerError):
    """A trainer returned NaN or infinite values."""

    reason = Reason.NON_FINITE_UPDATE
    step: int | None = None
    """The local step after which they were first seen."""
    public: str | None = None
    """Set if the site lets the server learn that step."""

    def locate(self, *, step: int | None = None, epoch: int | None = None) -> None:
        """Add to the message where the training went wrong: its step, or else its epoch, if either is known."""
        self.step = step
        if step or epoch:
            found, separator, remedy = str(self).partition("; ")
            place = f"after local step {step}" if step else f"in epoch {epoch}"
            self.args = (f"{found}, first seen {place}{separator}{remedy}",)


class GpuUnavailableError(ClientError):
    """The job requires a GPU and none can be used."""

    reason = Reason.GPU_UNAVAILABLE


class GpuOutOfMemoryError(ClientError):
    """The GPU has too little memory for the smallest possible training step."""

    reason = Reason.GPU_OUT_OF_MEMORY


class GpuFailedError(ClientError):
    """A kernel or the GPU failed. This process cannot use the GPU any more."""

    reason = Reason.GPU_FAILED


class GpuAssertError(TrainerError, GpuFailedError):
    """A kernel has refused the trainer's input. The GPU is sound, but this process cannot use it any more."""


class SettingsError(ClientError):
    """The client's settings are invalid."""

    reason = Reason.INVALID_SPEC


class RefusedError(ClientError):
    """The site does not allow a job or a task. The message begins with the rule, and the server may read it."""

    reason = Reason.REFUSED_BY_SITE


class Cancelled(FedJobError):  # noqa: N818 - not an error: trainers let it pass
    """Raised by `TrainConfig.on_epoch` and `TrainConfig.check_cancelled` to stop a cancelled training."""


READ_ONLY_INPUT: Final = "large inputs and data are shared by all clients, and only read; write to another path"
_UNSENT: Final = "if it is in the job's folder, send it with --include, or code.include"
_OF_MISSING_FILES: Final = ("FileNotFoundError", "ModuleNotFoundError")
MESSAGE_END: Final = 450
"""Characters that are kept at both ends of a long message."""
_LIBRARIES: Final = (*(sysconfig.get_paths()[name] for name in ("stdlib", "purelib", "platlib")), "<")
"""Prefixes of the file names of installed code, and of generated code such as ``<string>``."""


def public_message(error: BaseException) -> str | None:
    """Return what the server of a member may read of an error; ``None`` if it could quote the data."""
    if isinstance(error, ColumnError | StateError | _MisuseError | NonFiniteError):
        return error.public
    kind = type(raised_by_user(error)).__name__  # an error from a script's process has only the name of its type
    if kind in _OF_MISSING_FILES:
        return f"{kind}; the client's log names the file; {_UNSENT}"
    return str(error) if isinstance(error, RefusedError) else None


def raised_by_user(error: BaseException) -> BaseException | None:
    """Return the exception that user code raised, or ``None`` for errors that need no traceback."""
    if isinstance(error, TrainerError):
        return error.__cause__
    return None if isinstance(error, ClientError) else error


def one_line(error: BaseException) -> str:
    """Return the type and message of an exception in one line, shortened in the middle."""
    try:
        text = str(error).encode(errors="replace").decode()
    except Exception:  # noqa: BLE001 - the user's own __str__
        text = "its message cannot be read"
    words = " ".join(text.split())
    if len(words) > 2 * MESSAGE_END + len(" ... "):
        words = f"{words[:MESSAGE_END]} ... {words[-MESSAGE_END:]}"
    words += input_hint(error)
    return f"{type(error).__name__}: {words}" if words else type(error).__name__


def input_hint(error: BaseException) -> str:
    """Return the end of a message about a file that this process's copy of the job's folder lacks, or only reads."""
    if isinstance(error, PermissionError) and is_shared_input(error.filename):
        return f" ({READ_ONLY_INPUT})"
    if isinstance(error, FileNotFoundError | ModuleNotFoundError) and has_code(os.environ):
        return f" ({_UNSENT})"
    if isinstance(error, OSError) and (name := missing_input(str(error))):
        return f" (the process's copy of the job's folder lacks {name}; unless it is a cache, list it in `inputs`)"
    return ""


def explained(error: BaseException) -> str:
    """Return an error in one line, with the file and line of the user code that raised it."""
    text = with_full_volume(str(error) if isinstance(error, ClientError) else one_line(error))
    raised = raised_by_user(error)
    frames = traceback.extract_tb(raised.__traceback__) if raised else []
    for frame in reversed(frames):
        if _is_users(frame):
            return f"{text} ({Path(frame.filename).name}, line {frame.lineno})"
    return text


def _is_users(frame: traceback.FrameSummary) -> bool:
    """Return whether a frame is in the user's code. The methods of an algorithm count also if it is installed."""
    if frame.filename.startswith(_our_folders()):
        return False
    is_algorithm = frame.name in {"check_disclosure", "contribute"}
    return is_algorithm or not frame.filename.startswith(_LIBRARIES)


@cache
def _our_folders() -> tuple[str, ...]:
    """Return the folders of those of our packages that are installed, without importing them."""
    specs = [find_spec(package) for package in OUR_PACKAGES]
    return tuple(f"{Path(spec.origin).parent}{os.sep}" for spec in specs if spec and spec.origin)


def end_of_traceback(error: BaseException) -> str:
    """Return the end of a traceback, as long as a failure report allows."""
    text = with_users_paths("".join(traceback.format_exception(error))).encode(errors="replace")
    return text[-MAX_TRACEBACK:].decode(errors="ignore")
