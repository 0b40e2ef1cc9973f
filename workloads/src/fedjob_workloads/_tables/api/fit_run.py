"""Draft and run the job of `fedjob.fit`.

A draft normally reads the user's tables, to find a column that identifies patients or is personal. Most studies have
none. So a study first runs with an *unread draft*, which comes from the arguments alone, and only its clients read the
files. A client that finds such a column stops that job before round 1, and the normal draft takes over. Either way, the
job that ends is that of `Job.from_tables`.
"""

import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

from fedjob._api.arguments import plan_of
from fedjob._api.run import Run
from fedjob._api.waiting import check_outcome
from fedjob._engine.execution import start_job
from fedjob._errors import DataError, JobFailedError, UsageError
from fedjob._local.code import Code
from fedjob._local.folder import RunFolder
from fedjob._manifest.baseline import with_baseline
from fedjob._manifest.reading import check_document
from fedjob._observer import warn
from fedjob._results.report import read_report
from fedjob._tables import FitCall
from fedjob_operator._api.types import Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._report.document import Report
from fedjob_protocol._runtime.environment import UNREAD_DRAFT_VARIABLE
from fedjob_protocol._runtime.forkserver import ForkServer
from fedjob_workloads._tables.api.arguments import check_arguments, tables_request
from fedjob_workloads._tables.api.frame_parameters import with_frame_types
from fedjob_workloads._tables.api.frames import errors_about_frames, site_files
from fedjob_workloads._tables.drafting.files import draft_tables, draft_unread
from fedjob_workloads._tables.drafting.request import TablesRequest


def fit(call: FitCall, forks: ForkServer) -> tuple[Report, Sequence[str]]:
    """Run the job, and return its report with the notes of its draft."""
    check_arguments(call.arguments)
    with tempfile.TemporaryDirectory(prefix="fedjob-") as scratch:
        files, site_names, frames = site_files(call.tables, Path(scratch))
        request = tables_request(files, call.arguments, site_names)
        request, frame_warnings = with_frame_types(request, frames) if frames else (request, [])
        with errors_about_frames(files, Path(scratch)):
            return _FitRun(call, request, call.folder or Path(scratch, "run"), forks, frame_warnings).report()


class _FitRun(NamedTuple):
    """One call of `fedjob.fit`, whose tables are files by now."""

    call: FitCall
    request: TablesRequest
    folder: Path
    forks: ForkServer
    frame_warnings: Sequence[str]
    """Warnings about the data frames from which the files were written."""

    def report(self) -> tuple[Report, Sequence[str]]:
        """Run the job to its end, and return its report with the notes of its draft."""
        if RunFolder(self.folder).job_file.exists():
            remedy = f"read it with fedjob.open({str(self.folder)!r}).report(), or use another dir="
            raise UsageError(f"{self.folder} already has a run; {remedy}")
        for warning in self.frame_warnings:
            warn(warning)

        if document := draft_unread(self.request):
            job = self._run(document, {UNREAD_DRAFT_VARIABLE: "1"})
            has_failed_at_start = job.status.phase is Phase.FAILED and job.status.rounds.committed <= 0
            if not has_failed_at_start:
                return self._result(job), ()
            RunFolder(self.folder).delete()

        draft = draft_tables(self.request)
        if errors := draft.rehearsal.survey.errors:
            raise DataError("\n".join(errors))
        return self._result(self._run(draft.document, {})), draft.notes

    def _run(self, document: dict[str, Any], variables: Mapping[str, str]) -> FederatedJob:
        """Run a manifest, with further environment variables for its programs."""
        document = with_baseline(document, is_wanted=self.call.local_baseline)
        job = check_document({**document, "metadata": {"name": self.call.name}})
        home = self.request.folder
        plan = plan_of(home, Code(home), self.folder, arguments={}, resume=False)
        plan = replace(plan, environment={**plan.environment, **variables})
        runner = start_job(job, plan, self.forks)
        with runner.attended():  # on Ctrl-C, this stops the programs and waits for their end
            return runner.result()

    def _result(self, job: FederatedJob) -> Report:
        source = RunFolder(self.folder)
        try:
            check_outcome(source, job)
        except JobFailedError as error:
            if self.call.folder:
                error.run = Run(source)
            else:
                error.add_note("To keep the logs of the run, pass dir=.")
            raise
        content = read_report(source)
        if self.frame_warnings:
            content = content.model_copy(update={"warnings": (*self.frame_warnings, *content.warnings)})
        return content
