"""The part ``commands`` of tables. The folders `cli`, `api` and `drafting` do the work."""

# ruff: noqa: PLC0415 - each command imports only what it needs

from __future__ import annotations

from contextlib import nullcontext
from typing import TYPE_CHECKING, Any, Final

from typing_extensions import override

from fedjob._local.processes import started_early
from fedjob._tables import ComparedData, FitCall, NotedDraft, RequestDraft, TableCommands
from fedjob_protocol._tables.summary import TABLE
from fedjob_workloads._tables.drafting import SURVEY

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from contextlib import AbstractContextManager
    from pathlib import Path

    from fedjob._cluster.client import Cluster
    from fedjob._local.folder import RunFolder
    from fedjob._local.locations import Location
    from fedjob._manifest.request import CatalogueSource
    from fedjob_operator._api.v1alpha1 import FederatedJob
    from fedjob_operator._report.document import Report
    from fedjob_protocol._federation.project_api import ProjectView
    from fedjob_protocol._runtime.forkserver import ForkServer


class _Commands(TableCommands):
    @override
    def init(
        self, file: Path, options: Mapping[str, Any], cluster: Cluster | None, *, fine_tunes: bool, force: bool
    ) -> None:
        if fine_tunes:
            from fedjob_workloads._tables.cli.init_examples import init_examples

            init_examples(file, options, cluster, force=force)
            return
        with started_early(SURVEY, file.parent.resolve()) if options["tables"] else nullcontext():
            from fedjob_workloads._tables.cli.init_tables import init_tables

            init_tables(file, options, cluster, force=force)

    @override
    def draft(self, data: str, paths: Any, arguments: Mapping[str, Any]) -> NotedDraft:
        from fedjob_workloads._tables.api.arguments import examples_request, tables_request
        from fedjob_workloads._tables.drafting.files import draft_once, draft_tables
        from fedjob_workloads._tables.drafting.survey_lines import findings

        if data == TABLE:
            draft = draft_tables(tables_request(paths, arguments))
        else:
            draft = draft_once(examples_request(data, paths, arguments))
        survey = draft.rehearsal.survey
        lines = (*findings(survey), *(f"note: {note}" for note in draft.notes))
        warnings = (*survey.warnings, *(f"the job would fail: {error}" for error in survey.errors))
        return NotedDraft(draft.document, lines, warnings)

    @override
    def draft_offered(self, source: CatalogueSource, arguments: Mapping[str, Any]) -> NotedDraft:
        from fedjob_workloads._tables.api.arguments import offered_request
        from fedjob_workloads._tables.drafting.federation.draft import draft_from

        draft = draft_from(source, offered_request(arguments))
        lines = (*(f"warning: {line}" for line in draft.warnings), *(f"note: {line}" for line in draft.notes))
        return NotedDraft(draft.document, lines, draft.warnings)

    @override
    def draft_request(self, federation: str, view: ProjectView, arguments: Mapping[str, Any]) -> RequestDraft:
        from fedjob_workloads._tables.api.listed import requested_analysis

        return requested_analysis(federation, view, arguments)

    @override
    def fit(self, call: FitCall, forks: ForkServer) -> tuple[Report, Sequence[str]]:
        from fedjob_workloads._tables.api.fit_run import fit

        return fit(call, forks)

    @override
    def compare(self, job: FederatedJob, folder: Path, import_path: str) -> ComparedData:
        from fedjob_workloads._tables.drafting.rehearsal import rehearse
        from fedjob_workloads._tables.drafting.survey_lines import contents, findings, survey_rows

        rehearsal = rehearse(job, folder, import_path=import_path)
        survey = rehearsal.survey
        return ComparedData(survey, rehearsal.preparation, [*contents(survey)], survey_rows(survey), findings(survey))

    @override
    def file_inputs(self, path: Location, raw: bytes, text_parameters: Mapping[str, Any] | None = None) -> list[Any]:
        from fedjob_workloads._tables.api.prediction_inputs import file_inputs

        return file_inputs(path, raw, text_parameters)

    @override
    def frame_rows(self, frame: Any) -> AbstractContextManager[list[dict[str, Any]]]:
        from fedjob_workloads._tables.api.prediction_inputs import frame_rows

        return frame_rows(frame)

    @override
    def spelt(self, lines: Sequence[str], folder: RunFolder, job: FederatedJob) -> Sequence[str]:
        from fedjob_workloads._tables.cli.spelling import with_spelt_levels

        return with_spelt_levels(lines, folder, job)


COMMANDS: Final = _Commands()
