"""Build the report of a complete job, for `fedjob report` and for the sites of a federation.

This module collects the content that all jobs share: the metrics, their curves, the settings and the warnings. Each
arrives with its small counts hidden. The job's workload then describes the data, and adds the title, the methods and
any content of its own.
"""

from fedjob_operator._report.document import Metrics, Report
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.learning import history, training_history
from fedjob_operator._report.local_baseline import local_baseline
from fedjob_operator._report.methods.protection import omissions
from fedjob_operator._report.performance import HiddenClasses, overall_figures, site_metrics
from fedjob_operator._report.privacy import privacy_document
from fedjob_operator._report.roc import auc_interval, curves
from fedjob_operator._report.settings import training_settings
from fedjob_operator._report.suppression import min_cell
from fedjob_operator._report.warnings import round_warnings
from fedjob_operator._report.workload import report_part_of
from fedjob_protocol._tables.summary import TABLE, Outcome


def report_of(results: JobResults) -> Report:
    """Return the report of a job's final model."""
    has_summaries = results.records[0].survey is not None or results.job.status.columns is not None
    workload = report_part_of(results.job, TABLE if has_summaries else None)
    results = workload.prepared(results)
    final = results.final
    min_count = min_cell(results.survey.sites)
    hidden = workload.hidden_classes(results)

    overall, sums = overall_figures(results, hidden)  # the sums are the totals behind the metrics
    metrics = Metrics(
        measured_on=results.measured_on,
        overall=overall,
        sites=_metrics_by_site(results, hidden, is_binary=workload.is_binary(results)),
        # The interval assumes independent rows, so there is none if patients have several.
        auc_interval=None if results.has_dependent_rows else auc_interval(overall.get("auc"), sums),
    )
    roc, calibration = curves(sums, min_count)
    common = Report(
        job=results.job.metadata.name,
        title="",  # the workload fills in this and the other empty fields
        finished_at=final.committed_at,
        round=final.round,
        digest=final.digest,
        min_cell=min_count,
        rows=(),
        table1=(),
        ratio=None,
        predictor=results.model.predictor,
        results=final.results or None,
        has_model=results.model.outcome is not Outcome.NONE,
        coefficients=(),
        caveats=(),
        metrics=metrics,
        roc=roc,
        calibration=calibration,
        warnings=tuple(round_warnings(results)),
        notes=(),
        methods="",
        site_count=results.site_count,
        privacy=privacy_document(results.job),
        omissions=tuple(omissions(results)) or None,
        history=history(results, overall) if results.has_examples or results.is_training else None,
        training_history=training_history(results, hidden) if results.is_training else None,
        settings=training_settings(results) if results.is_training else None,
        local_baseline=local_baseline(results, metrics.sites),
        unit=results.unit,
    )
    return workload.completed(workload.with_data(common, results), results)


def _metrics_by_site(results: JobResults, hidden: HiddenClasses, *, is_binary: bool) -> dict[str, dict[str, float]]:
    if results.is_private:
        return {}
    evaluations = {results.name_of(evaluation.client): evaluation for evaluation in results.final.client_evaluations}
    return site_metrics(evaluations, results.survey.sites, hidden, is_binary=is_binary)
