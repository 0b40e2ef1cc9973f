"""The report of a study, laid out as a paper: the flow of rows, Table 1 by arm, survival curves and estimates.

The operator and the command line load `REPORT` when a job with a formula is complete. The folder `paper` does the work.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from typing_extensions import override

from fedjob_operator._report.csv_lines import Line
from fedjob_operator._report.document import Report
from fedjob_operator._report.drawing import Figure
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.templating import templates
from fedjob_operator._report.workload import CsvSection, Page, RecordsAttribute
from fedjob_workloads._studies.paper.by_time import statistic_text
from fedjob_workloads._studies.paper.chapters import chapters
from fedjob_workloads._studies.paper.document import Paper
from fedjob_workloads._studies.paper.figures import study_figures
from fedjob_workloads._studies.paper.passages import python_records, record_lists
from fedjob_workloads._studies.paper.plan import with_result
from fedjob_workloads._studies.paper.printing import printed_lines
from fedjob_workloads._studies.paper.spreadsheet import study_lines
from fedjob_workloads._studies.paper.topic import RecordList
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.schemas.result import study_result_in
from fedjob_workloads._tables.report import TableReport


class StudyReport(TableReport):
    """The content and the formats of a study's report."""

    @override
    def completed(self, report: Report, results: JobResults) -> Report:
        """Add the study's result, from the record of the last round, to the content that all reports share."""
        if result := study_result_in(results.final.results):
            settings = StudyParameters.model_validate(results.job.spec.strategy.parameters)
            return with_result(report, results, settings, result)
        return super().completed(report, results)

    @override
    def has_completed(self, report: Report) -> bool:
        """Return whether a report is a study's: only `completed` gives it a fitted model."""
        return report.model is not None

    @override
    def page(self, report: Report) -> Page:
        """Return the template that lists the sections, with a plan's further models and the functions that it calls."""
        paper = Paper.of(report)
        values = {
            "report": paper,
            "chapters": list(chapters(paper)),
            "without_prefix": _without_prefix,
            "statistic": statistic_text,
        }
        return Page(templates(f"{__package__}.paper").get_template("study.html"), values)

    @override
    def figures(self, report: Report) -> Iterator[Figure]:
        return study_figures(Paper.of(report))

    @override
    def csv_lines(self, report: Report) -> Mapping[CsvSection, Iterable[Line]]:
        return study_lines(Paper.of(report))

    @override
    def text_lines(self, report: Report) -> Iterable[str]:
        return printed_lines(Paper.of(report))

    @override
    def models(self, report: Report) -> Mapping[str, Report]:
        return Paper.of(report).models or {}

    @override
    def attributes(self) -> Mapping[str, RecordsAttribute]:
        return {name: _attribute(listed) for name, listed in record_lists().items()}


def _without_prefix(figures: Mapping[str, str], prefix: str) -> dict[str, str]:
    """Return the figures of one further model, by their names in its own report."""
    return {name.removeprefix(prefix): svg for name, svg in figures.items() if name.startswith(prefix)}


def _attribute(listed: RecordList) -> RecordsAttribute:
    return RecordsAttribute(listed.description, listed.record, lambda report: python_records(Paper.of(report), listed))


REPORT: Final = StudyReport()
