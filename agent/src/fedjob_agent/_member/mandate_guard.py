"""Hold a job of a federation to its mandate.

The member shows this guard everything that the server sends before it works on it: the job, each task, each model, and
each roster. The guard refuses whatever differs from the approved analysis. The site's policy applies as well.
"""

import logging
import os
import threading
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from filelock import FileLock, Timeout

from fedjob_agent._member.approved_tasks import preparation_problems, roster_problems, setting_problems, task_problems
from fedjob_agent._member.own_installation import install_for_member
from fedjob_agent._member.refusal_reporter import JobInUseError
from fedjob_agent._member.task_history import TaskHistory, task_file
from fedjob_agent._member.workload import Gate, guard_part
from fedjob_client._files.folders import enter_workspace
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._policy.admission import permitted
from fedjob_client._policy.job_code import write_files
from fedjob_client._policy.mandate import MANDATE_VARIABLE, Mandate
from fedjob_client._policy.pending_rows import PendingRows
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.wrappers import table_of
from fedjob_client.errors import RefusedError
from fedjob_client.trainer import Trainer
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._messages.party_api import RosterTask
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._privacy.settings import secure_aggregation
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.wire import printable

MAX_PROBLEM: Final = 600
"""The most characters of a difference that a refusal quotes."""

_log = logging.getLogger(__name__)


class MandateGuard:
    """Sees the job, and every task, model and roster, before the member works on it."""

    def __init__(self, mandate: Mandate, state_dir: Path) -> None:
        self._mandate = mandate
        self._task_history = TaskHistory(task_file(mandate.folder, mandate.analysis.digest))
        # A member unmasks only one secure sum in each round, since the difference of two could show a site. Two
        # members with one job id would each keep their own record of that, so this lock admits only one.
        self._lock = FileLock(state_dir / "_running" / f"job-{mandate.config.job_uid}.lock", thread_local=False)
        self.pending_rows = PendingRows()
        """The job's rows. They enter the site's history of used rows only with the first task."""
        self.gate = guard_part().project_gate(mandate, state_dir) if mandate.project else Gate()
        """In a project: holds back all sums until the sites have accepted the analysis."""
        self._code_folder: str | None = None
        self._installing = threading.Lock()
        self._is_installed = False
        self._last_refusal: str | None = None

    def permitted(self, site: SitePolicy, asked: ClientConfig) -> ClientConfig:
        """Check a job against mandate and policy, and then enter the folder for its code; raise `ClientError`."""
        _refuse(setting_problems(self._mandate.config, asked))
        if secure_aggregation(asked.privacy) and site.require.secure_aggregation is None:
            raise RefusedError("secureAggregation: the site has not confirmed the keys; run fedjob-client confirm")
        config = permitted(site, asked)
        try:
            self._lock.acquire(blocking=False)
        except Timeout:
            raise JobInUseError(
                f"approval: another job runs here with the id {asked.job_uid}; end that first"
            ) from None
        except OSError as error:
            raise RefusedError(_unusable(error)) from error
        if self._mandate.pods is not None:  # the code is unpacked only in the training pod
            return config
        config = enter_workspace(config)
        if self._mandate.analysis.code and self._code_folder is None:
            folder = self._mandate.folder / "running"
            write_files({}, folder)
            os.chdir(folder)  # as in a pod, the code finds its other files there
            self._code_folder = str(folder)
        return config.model_copy(update={"trainer_path": self._code_folder})

    def install(self) -> None:
        """Install the bundle of a `permitted` job that has no training pod. This blocks, and raises `RefusedError`."""
        with self._installing:
            if self._code_folder and not self._is_installed:
                install_for_member(self._mandate, Path(self._code_folder))
                self._is_installed = True

    def watch(self, loaded: Loaded) -> None:
        """Become the guard of a job that has been loaded."""
        loaded.check_preparation = self.check_preparation
        self.gate.watch(loaded)

    def close(self) -> None:
        """Let another member take the job's id."""
        self._lock.release(force=True)

    def check_task(self, task: StepTask) -> None:
        """Count a step; raise `Refusal` unless it is a part of the analysis."""
        if task.round > self._mandate.analysis.rounds:
            self._read_rounds()
        self._forbid(task_problems(self._mandate, task))
        try:
            if not self._task_history.admit(task):
                self._forbid([f"round {task.round} has come with too many different models or questions"])
        except OSError as error:
            raise Refusal(ErrorCode.STORAGE_FULL, _unusable(error)) from error

    def check_roster(self, task: RosterTask) -> None:
        """Raise `Refusal` unless a sum has the parties of the analysis."""
        self._forbid(roster_problems(self._mandate, task))

    def check_preparation(self, trainer: Trainer, preparation: Preparation | None) -> None:
        """Raise `RefusedError` unless a ``preparation``, which turns columns into inputs, fits the analysis."""
        table = table_of(trainer)
        if preparation is None or table is None:
            return
        self.gate.open_for_model()
        is_new = preparation != table.preparation
        if is_new:
            _refuse(preparation_problems(self._mandate, preparation, table.design))

    def check_model(self, trainer: Trainer, task: StepTask, model: LoadedModel | None) -> None:
        """Raise `RefusedError` unless the fetched model of a step fits the analysis."""
        is_initial = task.purpose is Purpose.UPDATE and task.round == 0
        approved = self._mandate.analysis.init_from
        if model and is_initial and model.digest != approved:
            _refuse([f"initFrom is {model.digest} instead of {approved}"])
        self.check_preparation(trainer, task.preparation)
        if model:
            self.check_preparation(trainer, model.preparation)

    def _read_rounds(self) -> None:
        """Take the further rounds that the site may have approved since this member has started."""
        with suppress(KeyError, OSError, ValueError):  # the task is then refused
            analysis = Mandate.model_validate_json(Path(os.environ[MANDATE_VARIABLE]).read_bytes()).analysis
            known = self._mandate.analysis
            if analysis.rounds > known.rounds and analysis.work_digest == known.work_digest:
                self._mandate = self._mandate.model_copy(update={"analysis": analysis})
                self._task_history = TaskHistory(task_file(self._mandate.folder, analysis.digest))

    def _forbid(self, problems: Iterable[str]) -> None:
        """Answer the server's request with the first problem, if there is one, and log that once."""
        try:
            _refuse(problems)
        except RefusedError as error:
            if self._last_refusal != str(error):  # the operator asks every few seconds
                self._last_refusal = str(error)
                _log.error("a task is refused: %s", error)
            raise Refusal(ErrorCode.FORBIDDEN, str(error)) from None


def _refuse(problems: Iterable[str]) -> None:
    if problem := next(iter(problems), None):
        shown = printable(problem[:MAX_PROBLEM])
        raise RefusedError(f"approval: this is not what the site has approved: {shown}; ask for a new approval")


def _unusable(error: OSError) -> str:
    return f"approval: the site's state folder cannot be used: {error.strerror}; check its disk and permissions"
