"""The file in which a job's member tells the site's agent what its training pod waits for."""

from pathlib import Path
from typing import Final

from fedjob_protocol._federation.jobs import PodWait
from fedjob_protocol._federation.obstacles import pod_obstacle
from fedjob_protocol._runtime.system import retry_while_busy
from fedjob_protocol._storage.durable import write_durably
from fedjob_protocol.wire import Answer, Line

WAIT_FILE: Final = "waiting.json"
_FOR_ROOM: Final = frozenset({PodWait.QUEUE, PodWait.GPU, PodWait.NODE})


class MemberWait(Answer):
    """Why a training pod does not work yet."""

    cause: PodWait
    """This alone goes to the hub."""
    detail: Line = ""
    """The cluster's own words, for the site's people."""

    def in_words(self) -> str:
        """Describe the wait for the site's people."""
        detail = f": {self.detail}" if self.detail else ""
        return f"{pod_obstacle(self.cause)}{detail}"


def read_wait(job_folder: Path) -> MemberWait | None:
    """Return what a job's pod waits for. The answer counts only while the job's member runs."""
    try:
        return MemberWait.model_validate_json(retry_while_busy((job_folder / WAIT_FILE).read_bytes))
    except (OSError, ValueError):
        return None


def is_room_wanted(job_folder: Path) -> bool:
    """Return whether another job of the site waits for something that this job's pod may hold."""
    others = [file.parent for file in job_folder.parent.glob(f"*/{WAIT_FILE}") if file.parent != job_folder]
    return any(wait and wait.cause in _FOR_ROOM for wait in map(read_wait, others))


def store_wait(job_folder: Path, wait: MemberWait | None) -> None:
    """Store what a job's pod waits for, or that it does not wait; raise `OSError`."""
    file = job_folder / WAIT_FILE
    if wait is None:
        file.unlink(missing_ok=True)
    else:
        write_durably(file, [wait.model_dump_json(by_alias=True).encode()])
