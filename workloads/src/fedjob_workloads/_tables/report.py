"""The part ``report`` of a job on tables, images or texts: all that follows from the sites' summaries of their data.

Those are the counts of rows, Table 1, the coefficients of a regression, and the sentences on them. The folder `paper`
does the work. The reports of studies, trees and fine-tuning extend `TableReport`.
"""

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from typing_extensions import override

from fedjob_operator._api.examples import spelt_classes
from fedjob_operator._report.document import Coefficient, LocalBaseline, Report, Row, Variable
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.methods.phrases import title
from fedjob_operator._report.performance import HiddenClasses
from fedjob_operator._report.workload import WorkloadReport
from fedjob_protocol._tables.summary import Basis
from fedjob_workloads._tables.paper.characteristics import hidden_classes, only_totals, table_one
from fedjob_workloads._tables.paper.coefficients import coefficients
from fedjob_workloads._tables.paper.columns import column_titles, spelling
from fedjob_workloads._tables.paper.data_methods import outcome_text, regression_of
from fedjob_workloads._tables.paper.examples import example_tables
from fedjob_workloads._tables.paper.paragraph import methods_paragraph
from fedjob_workloads._tables.paper.project import project_notes, project_sample, project_warnings
from fedjob_workloads._tables.paper.regression_methods import caveats, reports_effects, withholds_intervals
from fedjob_workloads._tables.paper.row_counts import row_counts, without_row_counts
from fedjob_workloads._tables.paper.warnings import auc_warnings, patient_notes, site_warnings
from fedjob_workloads._tables.survey.pooling import pool


class TableReport(WorkloadReport):
    """The description of the data in a report."""

    @override
    def prepared(self, results: JobResults) -> JobResults:
        """Add the preparation of images or texts, whose model may be too large to read. It has only the classes."""
        survey = results.records[0].survey
        if results.preparation or not results.has_examples or not survey:
            return results
        _, preparation = pool(survey.sites, model=None)
        return replace(results, preparation=preparation)

    @override
    def hidden_classes(self, results: JobResults) -> HiddenClasses:
        return hidden_classes(results.survey.sites)

    @override
    def with_data(self, report: Report, results: JobResults) -> Report:
        # Jobs on the data set csv have notes and warnings in the status. Others have them in the survey.
        findings = results.job.status.columns or results.survey
        metrics = report.metrics.overall
        project = project_sample(results, report.min_cell)
        warnings = [*project_warnings(results, project), *report.warnings, *site_warnings(results)]
        warnings += self.model_warnings(results)
        if self.is_binary(results):
            warnings += auc_warnings(results, metrics)
        warnings += findings.warnings
        rows, table1 = _descriptive_tables(results)
        regression = regression_of(results)
        fields = {
            "rows": rows,
            "table1": table1,
            "ratio": regression.ratio if regression else None,
            "coefficients": _coefficients(results),
            "caveats": tuple(caveats(results)),
            "warnings": tuple(warnings),
            "notes": (
                *project_notes(results, project),
                *without_row_counts(findings.notes),
                *patient_notes(results, metrics),
            ),
            "titles": column_titles(results.survey.sites) or None,
            "project": project,
            "local_baseline": _with_class_names(report.local_baseline, results),
        }
        return report.model_copy(update=fields)

    @override
    def completed(self, report: Report, results: JobResults) -> Report:
        heading = title(results)
        if results.survey.sites and not results.has_examples and not results.is_analysis:
            heading += f" of {outcome_text(results)}"
        return report.model_copy(update={"title": heading, "methods": methods_paragraph(results, report.metrics)})

    def model_warnings(self, results: JobResults) -> Iterable[str]:  # noqa: ARG002
        """Return warnings about the model. They follow those about the rounds, and precede those about the files."""
        return ()


def _descriptive_tables(results: JobResults) -> tuple[tuple[Row, ...], tuple[Variable, ...]]:
    """Return the counts of rows and Table 1, which describes each column, as far as the sites have sent them."""
    survey = results.survey
    if survey.basis is Basis.MANIFEST:  # differential privacy allows no exact figure
        return (), ()
    rows = row_counts(survey.sites, results.final.evaluation_examples)
    if results.clearance and survey.sites[0].summary.design.has_formula:
        # Such a survey has true sums of small groups. The workload's own table hides them.
        return only_totals(rows, (), totals=survey.sites[0].summary)
    is_evaluated_on_training_rows = results.is_apparent
    table1 = table_one(survey.sites, is_evaluated=is_evaluated_on_training_rows)
    if survey.basis is not None:  # with secure aggregation, the survey's only entry is the sum of all sites
        rows, table1 = only_totals(rows, table1, totals=survey.sites[0].summary)
    if results.has_examples:  # images or texts
        return example_tables(results, rows, table1)
    return rows, table1


def _coefficients(results: JobResults) -> tuple[Coefficient, ...]:
    if results.preparation is None or not reports_effects(results):
        return ()
    fit = results.final.fit
    if fit and withholds_intervals(results):
        fit = fit.model_copy(update={"degrees_of_freedom": 0})  # which leaves only the estimates
    return coefficients(results.survey.sites, results.preparation, fit, results.tensors)


def _with_class_names(baseline: LocalBaseline | None, results: JobResults) -> LocalBaseline | None:
    """Name the classes of the confusion matrices, unless the sites keep the names to themselves."""
    if baseline is None or len(baseline.classes) != len(results.classes):
        return baseline
    sites = results.survey.sites
    if results.has_examples:
        spelt = spelt_classes(results.job, sites)
        names = tuple(spelt.get(key, key) for key in results.classes)
    else:
        outcome = {site.name: site.summary.outcome for site in sites}
        names = tuple(spelling(outcome, key) for key in results.classes)
    return baseline.model_copy(update={"classes": names})


REPORT: Final = TableReport()
