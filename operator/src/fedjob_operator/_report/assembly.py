"""Build the report of a complete job."""

import re
from collections.abc import Iterator, Mapping
from functools import partial
from typing import Final

from fedjob_operator._core.diagnostics.regression import regression_warnings
from fedjob_operator._core.state.clients import client_name
from fedjob_operator._core.state.sites import site_indices
from fedjob_operator._report.characteristics import (
    min_cell,
    name_of,
    only_totals,
    row_counts,
    table_one,
    without_row_counts,
)
from fedjob_operator._report.coefficients import coefficients
from fedjob_operator._report.document import Coefficient, Metrics, Report, Row, Trees, Variable
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.local_baseline import local_baseline
from fedjob_operator._report.methods import caveats, methods, title
from fedjob_operator._report.performance import auc_interval, curves, overall_figures, site_metrics
from fedjob_operator._report.privacy import privacy_document
from fedjob_operator._report.protection import omissions
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._records.provenance import Discrepancy
from fedjob_protocol._registry.algorithm_traits import study_of
from fedjob_protocol._schemas.study_result import StudyResult
from fedjob_protocol._statistics.comparison import Comparison
from fedjob_protocol._tables.columns import by_column
from fedjob_protocol._tables.fit import FitState
from fedjob_protocol._tables.summary import Basis, Outcome
from fedjob_workloads._finetuning.report import example_tables, fine_tuning, history
from fedjob_workloads._studies.paper.assembly import with_result
from fedjob_workloads._trees.report import trees

_DOUBTFUL_AUC: Final = 0.999
_ROWS_FOR_DOUBT: Final = 100
"""With fewer, a good model may order all rows rightly by chance."""
_FEW_ROWS: Final = re.compile(r"DataError: fewer than \d+ (rows|patients) (are held out|to evaluate)")
"""No fault of the data. Older sites speak of held-out rows even if they evaluate their training rows."""


def report_of(study: JobResults) -> Report:
    """Return the report of a job's final model."""
    final, sites = study.final, study.survey.sites
    least, files = min_cell(sites), study.job.status.columns or study.survey
    overall, sums = overall_figures(study)
    evaluations = {_name(study, item.client): item for item in final.client_evaluations if not study.is_private}
    by_site = site_metrics(evaluations, sites, is_binary=study.is_binary)
    roc, calibration = curves(sums, least)
    estimates: tuple[Coefficient, ...] = ()
    if study.regression and study.preparation:
        estimates = coefficients(sites, study.preparation, final.fit, study.tensors)
    rows, table1 = _description(study)
    boosted = trees(study, overall)
    report = Report(
        job=study.job.metadata.name,
        title=title(study),
        finished_at=final.committed_at,
        round=final.round,
        digest=final.digest,
        min_cell=least,
        rows=rows,
        table1=table1,
        ratio=study.regression.ratio if study.regression else None,
        predictor=study.model.predictor,
        results=final.results or None,
        has_model=study.model.outcome is not Outcome.NONE,
        coefficients=estimates,
        caveats=tuple(caveats(study)),
        metrics=Metrics(
            measured_on=study.measured_on,
            overall=overall,
            sites=by_site,
            auc_interval=None if study.has_dependent_rows else auc_interval(overall.get("auc"), sums),
        ),
        roc=roc,
        calibration=calibration,
        warnings=(*_warnings(study), *_tree_warnings(boosted), *_auc_warnings(study, overall), *files.warnings),
        notes=(*without_row_counts(files.notes), *_patient_notes(study, overall)),
        methods=methods(study, overall, boosted),
        titles=_titles(study) or None,
        site_count=study.site_count,
        privacy=privacy_document(study.job),
        omissions=tuple(omissions(study)) or None,
        history=history(study, overall) if study.has_examples else None,
        fine_tuning=fine_tuning(study),
        trees=boosted,
        local_baseline=local_baseline(study, partial(_name, study), by_site),
        unit=study.unit,
    )
    result = next((each for each in final.results or () if isinstance(each, StudyResult)), None)
    settings = study_of(study.job.spec.strategy.name, study.job.spec.strategy.parameters)
    return with_result(report, study, settings, result) if result and settings else report


def _description(study: JobResults) -> tuple[tuple[Row, ...], tuple[Variable, ...]]:
    """Return the counts of rows and Table 1, as far as the sites have told them."""
    sites, basis = study.survey.sites, study.survey.basis
    if basis is Basis.MANIFEST:
        return (), ()
    rows = row_counts(sites, study.final.evaluation_examples)
    table1 = table_one(sites, is_evaluated=study.is_apparent)
    found = (rows, table1) if basis is None else only_totals(rows, table1, sites[0].summary)
    return example_tables(study, *found) if study.has_examples else found


def _titles(study: JobResults) -> dict[str, str]:
    """Return the label or unit of each column, unless the files that have one disagree."""
    columns = by_column(study.survey.sites).values()
    titles = {name_of(column): {part.title for part in column.values() if part.title} for column in columns}
    return {name: min(own) for name, own in titles.items() if len(own) == 1 and min(own).lower() != name.lower()}


def _name(study: JobResults, client: int) -> str:
    return next((site.name for site in study.survey.sites if site.client == client), client_name(study.job, client))


def _warnings(study: JobResults) -> Iterator[str]:
    final, best = study.final, study.job.status.best
    if final.fit and final.fit.state is not FitState.CONVERGED:
        yield "the job stopped before the fit had converged, so there are no coefficients"
    objective = study.job.spec.objective
    is_tied = study.has_examples and best and objective and (final.metrics or {}).get(objective.metric) == best.value
    if final.fit is None and best and best.round != final.round and not is_tied:
        yield f"this report describes the model of round {final.round}; the objective was best in round {best.round}"
    yield from (message for record in study.records for _, message in regression_warnings(record))
    if final.evaluation_problem:
        problem = _FEW_ROWS.sub(f"too few {study.unit} to evaluate", final.evaluation_problem)
        yield f"the evaluation is incomplete: {problem}"
    yield from (each.message for each in study.job.status.warnings or () if each.reason in set(Discrepancy))
    trained = {item.client for record in study.records[1:] for item in record.contributors}
    if trained and (absent := [name for name, index in site_indices(study.job).items() if index not in trained]):
        yield f"{shortened(absent, 10)}: asked, but in no round of this job"
    if study.survey.basis is not None:
        yield from _private_warnings(study)
        return
    surveyed = {site.client for site in study.survey.sites}
    evaluated = {item.client for item in final.client_evaluations if item.metrics}
    for clients, text in (
        (surveyed - trained, "in Table 1, but in no round of the training"),
        (trained - surveyed if surveyed else set(), "joined after the survey, so in the model but not in Table 1"),
        (surveyed - evaluated if evaluated else set(), "sent no metrics of the final model"),
    ):
        if clients:
            yield f"{shortened([_name(study, client) for client in sorted(clients)], 10)}: {text}"


def _auc_warnings(study: JobResults, metrics: Mapping[str, float]) -> Iterator[str]:
    has_columns = bool(study.survey.sites) and not study.has_examples
    has_enough_rows = (study.final.evaluation_examples or 0) >= _ROWS_FOR_DOUBT
    if has_columns and study.is_binary and has_enough_rows and metrics.get("auc", 0) >= _DOUBTFUL_AUC:
        yield "the AUC is nearly perfect; check that no column, nor a gap in one, is known only after the outcome"


def _patient_notes(study: JobResults, metrics: Mapping[str, float]) -> Iterator[str]:
    sites = study.survey.sites
    patient_rows = max((site.summary.patient_rows or 0 for site in sites), default=0)
    if patient_rows:
        interval = ", and the AUC has no interval" if "auc" in metrics else ""
        yield f"patients have several {study.unit}; the tables count {study.unit}{interval}"
    if patient_rows > 1:
        yield f"some groups have few patients with many {study.unit}, so all counts below {min_cell(sites)} are hidden"


def _tree_warnings(found: Trees | None) -> Iterator[str]:
    if found and not found.used:
        remedy = "add rows, or lower model.parameters.minLeafRows"
        yield f"no tree has a split, so the model predicts the same for every row; {remedy}"


def _private_warnings(study: JobResults) -> Iterator[str]:
    """Compare the rows in the totals with those that were trained on: the survey does not name its sites."""
    trained = {item.client: item.examples for record in study.records[1:] for item in record.contributors}
    total, used = sum(site.summary.rows for site in study.survey.sites), sum(trained.values())
    if study.survey.basis is Basis.TOTALS and total != used:
        yield f"Table 1 describes {total} {study.unit}, but the sites that trained have {used}"
    if (
        study.survey.basis is Basis.TOTALS
        and not study.has_examples
        and Comparison.purpose not in (study.survey.checks or ())
    ):
        yield f"an older version of fedjob has surveyed the tables, so {Comparison.omission}"
