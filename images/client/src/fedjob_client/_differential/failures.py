"""Tell the errors of the machine from those that one example causes.

With differential privacy for records, a training that failed on one damaged image would reveal that image's presence.
So such an example counts as zero. A full memory or a lost volume must still fail the training, which would otherwise go
on with noise alone.
"""

import errno
import re
from collections.abc import Callable
from pathlib import Path
from typing import Final, TypeVar

from fedjob_client._gpu import code_of
from fedjob_client.errors import Cancelled, StoreUnreachableError

Result = TypeVar("Result")

NO_MEMORY: Final = re.compile(r"DefaultCPUAllocator|bad_alloc|bad allocation")
"""PyTorch raises a plain `RuntimeError` if the main memory is full."""
OF_CONTENT: Final = (None, errno.EINVAL, errno.EISDIR, errno.ENAMETOOLONG)
"""Numbers of an `OSError` for a damaged image, or for a row with a wrong file name."""
MAX_CAUSES: Final = 10


def attempt(compute: Callable[..., Result], *arguments: object) -> Result | Exception:
    """Return a result, or the error that examples have caused. Raise an error of the machine, also a wrapped one."""
    try:
        return compute(*arguments)
    except Exception as error:  # noqa: BLE001 - the trainer's own
        cause: BaseException | None = error
        for _ in range(MAX_CAUSES):
            if cause is None:
                break
            if _is_of_machine(cause):
                raise cause from None
            cause = cause.__cause__ or cause.__context__
        return error


def _is_of_machine(error: BaseException) -> bool:
    if isinstance(error, MemoryError | ConnectionError | TimeoutError | StoreUnreachableError | Cancelled):
        return True
    if isinstance(error, FileNotFoundError):
        # A missing file is one example's fault. If its folder is missing too, the volume is probably lost.
        return isinstance(error.filename, str | Path) and not Path(error.filename).parent.exists()
    if isinstance(error, OSError):
        return error.errno not in OF_CONTENT
    if isinstance(error, ValueError | LookupError):  # they may quote an example, which could fool the tests below
        return False
    is_gpu_error = code_of(error) is not None
    return is_gpu_error or bool(NO_MEMORY.search(str(error)))
