"""Name the volume that is full, and say how to enlarge it. Libraries only say "No space left on device"."""

import os
import re
import shutil
from contextlib import suppress
from typing import Final

from fedjob_protocol.config import POD_IPS_VARIABLE

SHARED_MEMORY: Final = "/dev/shm"  # noqa: S108 - only named
SCRATCH_FOLDERS: Final = {"home": "/home/fedjob", "tmp": "/tmp"}  # noqa: S108 - only named
"""The other volumes that every pod of a job has, by name."""
FULL_SHARE: Final = 0.95
_NO_SPACE: Final = re.compile(r"""(No space left on device|Disk quota exceeded)(: '(?P<path>/[^']*))?""")
_NO_SHARED_MEMORY: Final = re.compile(r"(</torch_|/dev/shm\b).*No space left|workers are out of shared memory")
"""PyTorch's and NCCL's errors about their segments, and PyTorch's explanation of a worker's bus error."""
_FULL: Final = " is full: "


def with_full_volume(message: str) -> str:
    """Return an error's message, after the remedy if it is about a full volume. The status cuts off a long end."""
    is_pod = POD_IPS_VARIABLE in os.environ
    if _FULL in message:  # another process has explained it
        return message
    if _NO_SHARED_MEMORY.search(message):
        remedy = _enlarge("shm") if is_pod else "enlarge it, in Docker with --shm-size"
        return f"{SHARED_MEMORY}{_FULL}{remedy}, or give the loader fewer workers ({message})"
    no_space = _NO_SPACE.search(message)
    volumes = _volumes_at_fault(no_space["path"]) if no_space and is_pod else []
    if not volumes:
        return message
    folders = " or ".join(SCRATCH_FOLDERS[name] for name in volumes)
    if len(volumes) > 1:
        folders = f"probably {folders}"
    return f"{folders}{_FULL}{_enlarge(' or '.join(volumes))}, or give it a larger claim ({message})"


def _volumes_at_fault(path: str | None) -> list[str]:
    """Return the volume of a file. A failed write names none, and a failed download may have freed its space again."""
    if path:
        return [name for name, folder in SCRATCH_FOLDERS.items() if path.startswith(f"{folder}/")]
    return [name for name, folder in SCRATCH_FOLDERS.items() if _is_full(folder)] or [*SCRATCH_FOLDERS]


def _is_full(folder: str) -> bool:
    with suppress(OSError):
        usage = shutil.disk_usage(folder)
        return usage.free < (1 - FULL_SHARE) * usage.total
    return False


def _enlarge(volume: str) -> str:
    return f"raise emptyDir.sizeLimit of the volume {volume} in template.spec.volumes"
