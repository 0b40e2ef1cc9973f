"""The questions that the report asks a workload, which answers them with the object ``REPORT`` in its ``report.py``.

A workload is a kind of job with its own folder in `fedjob_workloads`. It takes part twice. While a report is built, it
adds its content to the document, with small counts already hidden. When a document is formatted, it gives the
template, figures and CSV lines of that content. Both the operator and the command line load it.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, TypeAlias

from fedjob_operator._api.spec import built_in_model_name
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._report.csv_lines import Line
from fedjob_operator._report.document import Report
from fedjob_operator._report.drawing import Figure, forest_figures, performance_figures
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.methods.evaluation import evaluation
from fedjob_operator._report.methods.phrases import title
from fedjob_operator._report.methods.protection import protection
from fedjob_operator._report.methods.training import training
from fedjob_operator._report.performance import HiddenClasses
from fedjob_operator._report.templating import templates
from fedjob_protocol._registry.workloads import all_parts, part_of_job
from fedjob_protocol.wire import Answer

if TYPE_CHECKING:
    from jinja2 import Template

CsvSection: TypeAlias = Literal[
    "results", "coefficients", "metrics", "tables", "history", "localBaseline", "privacy", "curves", "texts"
]
"""A group of lines that every spreadsheet may have, in the order of the file."""


class Page(NamedTuple):
    """The template of a report's web page, with the values that it needs besides the common ones."""

    template: "Template"
    values: Mapping[str, Any]


class RecordsAttribute(NamedTuple):
    """An attribute of `fedjob.Report` that is a list of records."""

    description: str
    record: type[Answer] | None
    """The class whose fields are the keys of a record, if these are fixed."""
    read: Callable[[Report], Iterable[dict[str, Any]]]
    """Return the records. The report of another workload has none."""


class WorkloadReport:
    """A workload's share of a report. These defaults describe a job that belongs to no workload."""

    def detailed_rounds(self, final_round: int) -> set[int] | None:  # noqa: ARG002
        """Return the rounds whose records the report needs in full, or ``None`` for all.

        Of the other rounds, the operator keeps only the overall metrics, so that thousands fit into its memory.
        """
        return None

    def prepared(self, results: JobResults) -> JobResults:
        """Return the stored facts with those that only the workload can derive from them."""
        return results

    def hidden_classes(self, results: JobResults) -> HiddenClasses:  # noqa: ARG002
        """Return the sizes of classes that `with_data` hides, so that no metric reveals them."""
        return HiddenClasses()

    def is_binary(self, results: JobResults) -> bool:
        """Return whether the model tells two classes apart. A site's rates then reveal the sizes of its classes."""
        return results.is_binary

    def with_data(self, report: Report, results: JobResults) -> Report:  # noqa: ARG002
        """Return the report with all that follows from the sites' summaries of their data."""
        return report

    def completed(self, report: Report, results: JobResults) -> Report:
        """Return the report with its title, its methods, and the workload's own content.

        Args:
            report: The content that all jobs share. Any of it may be replaced. To add a field, return an instance of
                a subclass: ``MyReport(**dict(report), my_field=...)``. The JSON then has that field, too.
            results: The stored facts, with true counts. Hide those below ``report.min_cell`` here, since every format
                shows all that the returned document has.
        """
        evaluated = evaluation(results, report.metrics, is_binary=results.is_binary)
        methods = " ".join([*training(results), *protection(results), *evaluated])
        return report.model_copy(update={"title": title(results), "methods": methods})

    def has_completed(self, report: Report) -> bool:  # noqa: ARG002
        """Return whether a report has this workload's content. A pickled report is formatted without its job."""
        return False

    def page(self, report: Report) -> Page:  # noqa: ARG002
        """Return the web page. A workload's template extends ``report.html``, and puts its sections into its blocks."""
        return Page(templates().get_template("report.html"), {})

    def figures(self, report: Report) -> Iterator[Figure]:
        """Yield the figures of the data and the model. A template shows one with ``{% call figure(name) %}``."""
        yield from forest_figures(report, report.terms)
        yield from performance_figures(report)

    def csv_lines(self, report: Report) -> Mapping[CsvSection, Iterable[Line]]:  # noqa: ARG002
        """Return further lines for the spreadsheet, by the common section that they follow."""
        return {}

    def text_lines(self, report: Report) -> Iterable[str]:  # noqa: ARG002
        """Return the lines that a terminal shows after the table of coefficients."""
        return ()

    def attributes(self) -> Mapping[str, RecordsAttribute]:
        """Return further attributes of `fedjob.Report` by name."""
        return {}

    def models(self, report: Report) -> Mapping[str, Report]:  # noqa: ARG002
        """Return the report of each further model by its name, if the job has fitted several."""
        return {}


def report_part_of(job: FederatedJob, data: str | None = None) -> WorkloadReport:
    """Return the ``REPORT`` of a job's workload, or else that of its ``data``, or the defaults."""
    return part_of_job("report", WorkloadReport, built_in_model_name(job.spec), job.spec.strategy.name, data)


def author_of(report: Report) -> WorkloadReport:
    """Return the ``REPORT`` of the workload that has built a report, and so can format it."""
    authors = (part for part in all_parts("report", WorkloadReport) if part.has_completed(report))
    return next(authors, WorkloadReport())


def workload_attributes() -> dict[str, RecordsAttribute]:
    """Return the attributes that all workloads add to `fedjob.Report`."""
    parts = all_parts("report", WorkloadReport)
    return {name: attribute for part in parts for name, attribute in part.attributes().items()}
