"""Reads the processor time and the memory of a tree of processes, cheaply enough to do so 40 times a second.

Memory is the proportional set size (PSS) without the page cache. Reading the PSS walks all pages of a process, which
would disturb it. So a sample reads the kernel's counters of resident pages, and subtracts the pages that forked
processes shared at the last `ProcessTree.calibrate`. Shared memory counts once, also where no process maps it.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, NamedTuple

import psutil

SERVER: Final = "server"
EVERYTHING: Final = "all"
SHARED_MEMORY: Final = ("/memfd:", "/dev/shm/")
ENDED: Final = (psutil.Error, OSError, KeyError)
"""The errors of reading about a process that has ended."""


class Role(NamedTuple):
    """The part that a process plays."""

    name: str
    party: str = SERVER
    """The server or a client. The memory of a party's processes is added."""


Classifier = Callable[[psutil.Process, Role | None], Role]
"""Returns the role of a process, given that of its parent."""


class Memory(NamedTuple):
    """The bytes of some processes."""

    own: int = 0
    mapped_files: int = 0
    """Pages of the page cache, which `own` leaves out."""


@dataclass(slots=True, kw_only=True)
class _Member:
    process: psutil.Process
    role: Role
    user: float = 0.0
    system: float = 0.0
    inherited_bytes: int = 0
    shared_files: list[Path] = field(default_factory=list)


class _Resident(NamedTuple):
    private: int
    mapped_shared: int
    mapped_files: int
    shared_files: dict[tuple[int, int], int]
    """The bytes of each open file of shared memory, by device and inode."""


class ProcessTree:
    """A process and its descendants. One that has ended keeps the processor time of the last `discover`."""

    def __init__(self, pid: int, classify: Classifier) -> None:
        self._root = psutil.Process(pid)
        self._classify = classify
        self._members: dict[int, _Member] = {}

    def discover(self) -> None:
        """Find the processes, and read their processor time and their open files of shared memory."""
        with suppress(*ENDED):
            for process in (self._root, *self._root.children(recursive=True)):  # parents come first
                with suppress(*ENDED):
                    self._update(process)

    def calibrate(self) -> None:
        """Read how many of each process's resident pages belong to its relatives."""
        for pid, member in self._members.items():
            with suppress(*ENDED):
                sizes = _sizes(pid, "smaps_rollup")
                member.inherited_bytes = sizes["Anonymous"] - sizes["Pss_Anon"]

    def seconds(self) -> Counter[tuple[str, str]]:
        """Return the processor time until the last `discover`, by the role's name and ``user`` or ``system``."""
        seconds: Counter[tuple[str, str]] = Counter()
        for member in self._members.values():
            seconds.update({(member.role.name, "user"): member.user, (member.role.name, "system"): member.system})
        return seconds

    def memory(self) -> dict[str, Memory]:
        """Return the present memory of each party, and of `EVERYTHING`."""
        parties: dict[str, list[_Resident]] = {}
        for member in self._members.values():
            with suppress(*ENDED):
                resident = _resident(member)
                parties.setdefault(member.role.party, []).append(resident)
        memory = {party: _together(residents) for party, residents in parties.items()}
        return memory | {EVERYTHING: Memory(*map(sum, zip(*memory.values(), strict=True)))}

    def kill(self) -> None:
        """End the processes that are left."""
        for member in self._members.values():
            with suppress(psutil.Error):
                member.process.kill()  # psutil refuses if the id has been reused

    def _update(self, process: psutil.Process) -> None:
        if process.status() == psutil.STATUS_ZOMBIE:  # it has lost its command line
            return
        parent = self._members.get(process.ppid())
        role = self._classify(process, parent.role if parent else None)
        member = self._members.setdefault(process.pid, _Member(process=process, role=role))
        if member.role.party == SERVER:  # a forked process takes its name later, and an orphan loses its parent
            member.role = role
        member.user, member.system, *_ = process.cpu_times()
        member.shared_files = [file for file in Path(f"/proc/{process.pid}/fd").iterdir() if _is_shared_memory(file)]


def _is_shared_memory(descriptor: Path) -> bool:
    with suppress(OSError):
        return str(descriptor.readlink()).startswith(SHARED_MEMORY)
    return False


def _resident(member: _Member) -> _Resident:
    sizes = _sizes(member.process.pid, "status")
    shared_files = {}
    for descriptor in filter(_is_shared_memory, member.shared_files):  # its number may have been reused
        with suppress(OSError):
            status = descriptor.stat()
            shared_files[status.st_dev, status.st_ino] = status.st_blocks * 512
    return _Resident(sizes["RssAnon"] - member.inherited_bytes, sizes["RssShmem"], sizes["RssFile"], shared_files)


def _together(residents: Iterable[_Resident]) -> Memory:
    private, mapped_shared, mapped_files, shared_files = zip(*residents, strict=True)
    distinct = {inode: size for files in shared_files for inode, size in files.items()}
    shared = max(sum(distinct.values()), *mapped_shared)  # a mapping needs no open file
    return Memory(sum(private) + shared, sum(mapped_files))


def _sizes(pid: int, file: str) -> dict[str, int]:
    lines = Path(f"/proc/{pid}/{file}").read_text(encoding="utf-8").splitlines()
    return {line.partition(":")[0]: int(line.split()[1]) * 1024 for line in lines if line.endswith(" kB")}
