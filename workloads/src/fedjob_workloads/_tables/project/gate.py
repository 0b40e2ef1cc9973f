"""Hold back every sum of a project's job until the sites have accepted it, whatever the hub asks for.

The screening comes first. Once it has accepted the analysis, the survey may be computed. The survey's roster shows that
all sites have the same verdict, so the site commits it then, before the first masked figure leaves. Only after that
does it take other tasks. A project of fewer than three sites has no screening, so each site judges it by its own
ledger, like a single study.

In either case, nothing leaves once the cohort has changed.
"""

from pathlib import Path

from typing_extensions import override

from fedjob_agent._member.workload import Gate
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._policy.cohort_state import check_cohort
from fedjob_client._policy.mandate import Mandate
from fedjob_client._policy.project_history import ProjectHistory
from fedjob_client.errors import RefusedError
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._privacy.settings import MIN_PARTIES
from fedjob_protocol._statistics.screening import SCREENING_PURPOSES, is_screened
from fedjob_protocol._steps.api import StepTask
from fedjob_workloads._tables.project.screening import SiteScreening


class ProjectGate(Gate):
    """The gate of one job. Its methods use the disk."""

    def __init__(self, mandate: Mandate, state_dir: Path) -> None:
        assert mandate.project is not None
        self._mandate = mandate
        self._project = mandate.project
        self._state_dir = state_dir
        self._screening: SiteScreening | None = None

    @override
    def watch(self, loaded: Loaded) -> None:
        if is_screened(loaded.config.project, loaded.config.privacy):
            self._screening = SiteScreening(self._mandate, self._state_dir, loaded)
            loaded.screener = self._screening

    @override
    def admit(self, task: StepTask) -> None:
        self.check_cohort()
        if self._screening is None:
            if len(self._project.document.sites) >= MIN_PARTIES:
                raise RefusedError("project: its analyses need secure aggregation; draft the job with --project")
            ProjectHistory(self._project.folder).note_plain_sums()
        elif task.purpose is Purpose.SURVEY:
            self._screening.open_for_survey(task.question.transcript)
        elif task.purpose not in SCREENING_PURPOSES:
            self._screening.open_committed()

    @override
    def open_for_model(self) -> None:
        if self._screening is not None:
            self._screening.open_committed()

    @override
    def release(self, purpose: Purpose) -> None:
        if self._screening is not None and purpose is Purpose.SURVEY:
            self._screening.commit()
        self.check_cohort()

    @override
    def check_cohort(self) -> None:
        check_cohort(self._project.folder, self._project.cohort)
