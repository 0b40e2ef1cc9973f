"""Build the report of a complete job, for `fedjob report` and for the sites of a federation.

This module collects the content that all jobs share: the tables that describe the data, the coefficients, the metrics
and the warnings. Each arrives with its small counts hidden. The job's workload then adds the title, the methods and
any content of its own.
"""

from fedjob_operator._report.document import Coefficient, Metrics, Report, Row, Variable
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.learning import history, training_history
from fedjob_operator._report.local_baseline import local_baseline
from fedjob_operator._report.methods.protection import omissions
from fedjob_operator._report.performance import overall_figures, site_metrics
from fedjob_operator._report.privacy import privacy_document
from fedjob_operator._report.roc import auc_interval, curves
from fedjob_operator._report.settings import training_settings
from fedjob_operator._report.suppression import min_cell
from fedjob_operator._report.warnings import auc_warnings, patient_notes, round_warnings
from fedjob_operator._report.workload import report_part_of
from fedjob_protocol._tables.summary import Basis, Outcome
from fedjob_workloads._tables.paper.characteristics import only_totals, table_one
from fedjob_workloads._tables.paper.coefficients import coefficients
from fedjob_workloads._tables.paper.columns import column_titles
from fedjob_workloads._tables.paper.examples import example_tables
from fedjob_workloads._tables.paper.project import project_notes, project_sample, project_warnings
from fedjob_workloads._tables.paper.regression_methods import caveats, reports_effects, withholds_intervals
from fedjob_workloads._tables.paper.row_counts import row_counts, without_row_counts


def report_of(results: JobResults) -> Report:
    """Return the report of a job's final model."""
    workload = report_part_of(results.job)
    is_binary = workload.is_binary(results)
    final = results.final
    min_count = min_cell(results.survey.sites)
    # Jobs on the data set csv have notes and warnings in the status. Others have them in the survey of the sites' data.
    file_findings = results.job.status.columns or results.survey

    overall, sums = overall_figures(results)  # the sums are the totals behind the metrics
    metrics = Metrics(
        measured_on=results.measured_on,
        overall=overall,
        sites=_metrics_by_site(results, is_binary=is_binary),
        # The interval assumes independent rows, so there is none if patients have several.
        auc_interval=None if results.has_dependent_rows else auc_interval(overall.get("auc"), sums),
    )
    roc, calibration = curves(sums, min_count)
    rows, table1 = _descriptive_tables(results)

    project = project_sample(results, min_count)
    warnings = [*project_warnings(results, project), *round_warnings(results), *workload.warnings(results)]
    if is_binary:
        warnings += auc_warnings(results, overall)
    warnings += file_findings.warnings

    common = Report(
        job=results.job.metadata.name,
        title="",  # the workload fills in title and methods
        finished_at=final.committed_at,
        round=final.round,
        digest=final.digest,
        min_cell=min_count,
        rows=rows,
        table1=table1,
        ratio=results.regression.ratio if results.regression else None,
        predictor=results.model.predictor,
        results=final.results or None,
        has_model=results.model.outcome is not Outcome.NONE,
        coefficients=_coefficients(results),
        caveats=tuple(caveats(results)),
        metrics=metrics,
        roc=roc,
        calibration=calibration,
        warnings=tuple(warnings),
        notes=(
            *project_notes(results, project),
            *without_row_counts(file_findings.notes),
            *patient_notes(results, overall),
        ),
        methods="",
        titles=column_titles(results.survey.sites) or None,
        site_count=results.site_count,
        project=project,
        privacy=privacy_document(results.job),
        omissions=tuple(omissions(results)) or None,
        history=history(results, overall) if results.has_examples or results.is_training else None,
        training_history=training_history(results) if results.is_training else None,
        settings=training_settings(results) if results.is_training else None,
        local_baseline=local_baseline(results, metrics.sites),
        unit=results.unit,
    )
    return workload.completed(common, results)


def _metrics_by_site(results: JobResults, *, is_binary: bool) -> dict[str, dict[str, float]]:
    if results.is_private:
        return {}
    evaluations = {results.name_of(evaluation.client): evaluation for evaluation in results.final.client_evaluations}
    return site_metrics(evaluations, results.survey.sites, is_binary=is_binary)


def _coefficients(results: JobResults) -> tuple[Coefficient, ...]:
    if results.preparation is None or not reports_effects(results):
        return ()
    fit = results.final.fit
    if fit and withholds_intervals(results):
        fit = fit.model_copy(update={"degrees_of_freedom": 0})  # which leaves only the estimates
    return coefficients(results.survey.sites, results.preparation, fit, results.tensors)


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
