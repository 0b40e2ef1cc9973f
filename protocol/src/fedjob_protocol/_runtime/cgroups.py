"""The limits that CPU affinity and cgroups (version 1 or 2) put on this process."""

import math
import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path, PurePosixPath


def usable_cores(root: Path = Path("/")) -> int:
    """Return the cores that this process may use, by the cgroups below ``root``."""
    affinity = getattr(os, "sched_getaffinity", None)  # macOS and Windows have none
    cores = os.cpu_count() or 1
    if affinity:
        cores = len(affinity(0))
    for folder in _cgroups(root):
        # Version 2 has quota and period in one file, and version 1 in two. Without a limit, only the period is read.
        for names in (["cpu.max"], ["cpu.cfs_quota_us", "cpu.cfs_period_us"]):
            numbers = _limits(folder, names)
            if len(numbers) == 2:
                quota, period = numbers
                cores = min(cores, math.ceil(quota / period))
    return cores


def memory_limits(root: Path = Path("/")) -> list[int]:
    """Return the limits in bytes that the cgroups below ``root`` put on its memory."""
    return [limit for folder in _cgroups(root) for limit in _limits(folder, ["memory.max", "memory.limit_in_bytes"])]


def _cgroups(root: Path) -> Iterator[Path]:
    """Yield the folders of this process's cgroups and of their parents, whose limits apply, too."""
    with suppress(OSError, ValueError):
        for line in (root / "proc/self/cgroup").read_text(encoding="utf-8").splitlines():
            _, controllers, path = line.split(":", 2)
            cgroup = PurePosixPath(path.lstrip("/"))
            yield from (root / "sys/fs/cgroup" / controllers / level for level in (cgroup, *cgroup.parents))


def _limits(folder: Path, names: list[str]) -> list[int]:
    """Return the positive numbers in some files. Without a limit, a file is missing, or has ``max`` or -1."""
    words: list[str] = []
    for name in names:
        with suppress(OSError):
            words += (folder / name).read_text(encoding="ascii").split()
    return [int(word) for word in words if word.isdecimal() and int(word) > 0]
