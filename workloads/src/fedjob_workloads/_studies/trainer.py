"""Tell a client how to run a study, and how to show it in `fedjob survey`, `fedjob try`, `check` and the audit log.

A study trains nothing. It reads the table through its formula, which gives the frame.

A site's outline adds rough figures about the study's subset, dates and computed terms to the survey.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from typing_extensions import override

from fedjob_client._training.surveyed import TrialRound
from fedjob_client.data.dataset import Array
from fedjob_client.errors import ClientError
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._records.site_names import with_site_names
from fedjob_protocol._statistics.interface import with_findings
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import MAX_NOTES, TableSurvey
from fedjob_protocol.algorithms import Algorithm, AlgorithmError, State
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.wire import MAX_MESSAGE
from fedjob_workloads._studies.algorithm import Study
from fedjob_workloads._studies.inputs.findings import plain_findings
from fedjob_workloads._studies.inputs.outcomes import OutcomeComparison
from fedjob_workloads._studies.inputs.statistics import InputSurvey
from fedjob_workloads._studies.plan.progress import Progress
from fedjob_workloads._studies.plan.results import study_result
from fedjob_workloads._studies.schemas.result import all_warnings
from fedjob_workloads._studies.sections.flow import FlowSection
from fedjob_workloads._studies.site import description, side_by_side
from fedjob_workloads._studies.site.guard import StudyGuard
from fedjob_workloads._studies.site.project.analysis import in_project
from fedjob_workloads._studies.site.project.cohort import FormulaCohort
from fedjob_workloads._studies.site.source import StudySource
from fedjob_workloads._studies.site.table import StudyTable
from fedjob_workloads._tables.pooled.submission import CohortRows
from fedjob_workloads._tables.reading.table import Table
from fedjob_workloads._tables.schemas.rehearsal import Rehearsal
from fedjob_workloads._tables.site.guard import TableGuard
from fedjob_workloads._tables.site.site_table import SiteTable
from fedjob_workloads._tables.site.source import TableJob, TableSource
from fedjob_workloads._tables.site.workload import NamedAnalysis, TableWorkload


class StudyTrainerPart(TableWorkload):
    """The part ``trainer`` of studies."""

    project_analysis = staticmethod(in_project)
    check_loaded = staticmethod(description.check_lines)
    audited_columns = staticmethod(description.audited_columns)

    @override
    def open_table(self, job: TableJob) -> TableGuard:
        return StudyGuard(StudySource(job))

    @override
    def cohort_rows(self, project: Project, table: Table, since: Array | None, epoch: int) -> CohortRows:
        return FormulaCohort(project, table, since, epoch)

    @override
    def side_by_side(
        self,
        named: Sequence[NamedAnalysis],
        read: Callable[[frozenset[str]], Table | None],
        sample: Sequence[str],
        min_cell: int,
    ) -> list[str]:
        uses = side_by_side.conditions_of(named)
        table = read(side_by_side.columns_in([*uses, *sample])) if uses else None
        return list(side_by_side.lines(uses, table, sample, min_cell))

    @override
    def compare_sites(
        self, sources: Mapping[str, TableSource], survey: TableSurvey, preparation: Preparation
    ) -> TableSurvey:
        """Add the findings about the subset, dates, computed terms and outcomes."""
        tables = {name: (_study_table(source.site), source.limits) for name, source in sources.items()}
        first_table, _ = next(iter(tables.values()))
        study = first_table.study
        if question := InputSurvey(study=study).question_after(survey, preparation):
            outlines = {name: table.outline(question.inputs, limits) for name, (table, limits) in tables.items()}
            survey = with_findings(survey, InputSurvey.purpose, plain_findings(question.inputs, outlines))
        comparison = OutcomeComparison(study=study)
        if asked := comparison.question_after(survey, preparation):
            counts = {name: table.outcome_counts(asked, limits) for name, (table, limits) in tables.items()}
            survey = with_findings(survey, comparison.purpose, comparison.plain_findings(asked, counts))
        return survey

    @override
    def rehearse(
        self,
        config: ClientConfig,
        site_names: Sequence[str],
        survey: TableSurvey,
        preparation: Preparation,
        run_first_rounds: Callable[[Algorithm, int], State],
    ) -> Rehearsal:
        """Take the census, which checks the formula against all rows and fits nothing."""

        def with_names(line: str) -> str:
            return with_site_names(line, lambda client: site_names[client])[:MAX_MESSAGE]

        study = Study.model_validate(config.site_algorithm.parameters)
        try:
            state = run_first_rounds(study, 2 if study.models else 1)  # a plan begins with a roll call
            census = study_result(Progress(study, state), [FlowSection])
        except (AlgorithmError, ClientError) as error:
            errors = (with_names(str(error)),)
            return Rehearsal(survey=survey).with_survey(errors=errors)
        warnings = (*survey.warnings, *map(with_names, all_warnings(census)))[:MAX_NOTES]
        return Rehearsal(survey=survey, preparation=preparation, census=census).with_survey(warnings=warnings)

    @override
    def trial_round(self, config: ClientConfig, site: SiteTable) -> TrialRound:
        """Only count rows. A census of this site alone could fail without need, as when only others have events."""
        table = _study_table(site)
        frame = table.frame
        further = [f", {len(other)} in model {name!r}" for name, other in table.frames.items() if other is not frame]
        rows = f"{len(frame)} of {frame.offered} rows{''.join(further)}"
        return TrialRound(
            line=f"formula: this client would analyse {rows}; `fedjob check` compares all sites",
            results={"name": config.site_algorithm.name, "results": [], "rows": len(frame)},
        )


def _study_table(site: SiteTable) -> StudyTable:
    assert isinstance(site, StudyTable)
    return site


TRAINER: Final = StudyTrainerPart()
