"""Count the different tasks that a site's client has taken under each round's number, across its restarts.

A site approves a number of rounds. Without a limit, a server could ask any number of questions by giving them all the
same round. The file has a line ``PURPOSE ROUND DIGEST`` for each task, and a line ``model DIGEST`` for the
model that it is about.
"""

import os
from collections import defaultdict
from functools import cached_property
from pathlib import Path
from typing import Final

from fedjob_protocol._privacy.secure_api import digest_of
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol._storage.durable import write_durably

MAX_MODELS: Final = 3
"""The limit for tasks on a model. It is above 1, since a round that has diverged is repeated from another model."""
MAX_QUESTIONS: Final = 20
"""The limit for other tasks. The survey of the sites' columns asks again whenever the answers change its question, or
a site comes or goes."""
_MODEL: Final = "model "


def task_file(job_folder: Path, analysis: str) -> Path:
    """Return the file with the tasks of an analysis, given by its digest."""
    return job_folder / f"tasks-{analysis[-32:]}"


def shown_models(job_folder: Path, analysis: str) -> set[str]:
    """Return the digests of the committed models that the tasks of an analysis were about."""
    try:
        lines = task_file(job_folder, analysis).read_bytes().decode(errors="replace").splitlines()
    except OSError:
        return set()
    return {line.removeprefix(_MODEL) for line in lines if line.startswith(_MODEL)}


class TaskHistory:
    """The tasks of one approved job, in a file that only this process writes."""

    def __init__(self, file: Path) -> None:
        self._file = file

    def admit(self, task: StepTask) -> bool:
        """Store a task durably; return false if its round has had too many others. Raises `OSError`."""
        step = f"{task.purpose} {task.round}"
        model = task.origin.digest if task.origin else None
        digest = digest_of("task", model, task.columns, task.question, task.config, task.preparation, *task.references)
        known = self._digests[step]
        if digest in known:
            return True
        is_on_model = task.base is not None
        limit = MAX_MODELS if is_on_model else MAX_QUESTIONS
        if len(known) >= limit:
            return False
        with self._file.open("ab") as stream:
            stream.write(f"\n{step} {digest}".encode())  # the break also ends a line that a crash has torn
            if task.base:
                stream.write(f"\n{_MODEL}{task.base.digest}".encode())
            stream.flush()
            os.fsync(stream.fileno())
        known.add(digest)
        return True

    @cached_property
    def _digests(self) -> defaultdict[str, set[str]]:
        """The digests of the stored tasks, by purpose and round."""
        if not self._file.exists():
            write_durably(self._file, [])  # also syncs the folder, which appending does not
        digests = defaultdict[str, set[str]](set)
        for line in self._file.read_bytes().decode(errors="replace").splitlines():
            step, _, digest = line.rpartition(" ")
            digests[step].add(digest)
        return digests
