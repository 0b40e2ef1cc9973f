"""The warnings of a report that rest on the survey, and the notes on patients at its end.

They tell a reader where the figures may mislead: sites that are in the tables but not in the model, or a suspiciously
good AUC.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.suppression import min_cell
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.summary import Basis
from fedjob_workloads._tables.survey.comparison import Comparison, may_compare

_SUSPICIOUS_AUC: Final = 0.999
_MIN_ROWS_FOR_SUSPICION: Final = 100
"""The fewest rows for suspecting a perfect score. With fewer, a good model may order all rightly by chance."""


def site_warnings(results: JobResults) -> Iterator[str]:
    """Warn if Table 1 describes other rows than those of the training."""
    has_summary_per_site = results.survey.basis is None
    if has_summary_per_site:
        yield from _partly_included_sites(results)
    elif results.survey.basis is Basis.TOTALS:
        yield from _total_warnings(results)


def _partly_included_sites(results: JobResults) -> Iterator[str]:
    """Name the sites that took part in only some of survey, training and evaluation."""

    def names(clients: set[int]) -> str:
        return shortened([results.name_of(client) for client in sorted(clients)], 10)

    surveyed = {site.client for site in results.survey.sites}
    trained = set(results.trained_examples)
    evaluated = results.evaluated_clients
    if trained and surveyed - trained:
        yield f"{names(surveyed - trained)}: in Table 1, but in no round of the training"
    if surveyed and trained - surveyed:
        yield f"{names(trained - surveyed)}: joined after the data check, so in the model but not in Table 1"
    if evaluated and surveyed - evaluated:
        yield f"{names(surveyed - evaluated)}: sent no metrics of the final model"


def _total_warnings(results: JobResults) -> Iterator[str]:
    """Check a survey under secure aggregation. It does not name its sites, so only numbers of rows can be compared."""
    survey = results.survey
    surveyed_rows = sum(site.summary.rows for site in survey.sites)
    trained_rows = sum(results.trained_examples.values())
    has_trained = results.final.round > 0
    # A job that hides its rows has all its sites in every sum.
    if has_trained and surveyed_rows != trained_rows and not results.hides_rows:
        yield f"Table 1 describes {surveyed_rows} {results.unit}, but the sites that trained have {trained_rows}"
    were_compared = Comparison.purpose in (survey.checks or ())
    if not results.has_examples and not were_compared and may_compare(survey.sites[0].summary):
        yield f"an older version of fedjob has surveyed the tables, so {Comparison.omission}"


def auc_warnings(results: JobResults, metrics: Mapping[str, float]) -> Iterator[str]:
    """Warn if a model of two classes is so good that a column probably gives the outcome away."""
    has_columns = bool(results.survey.sites) and not results.has_examples
    has_enough_rows = (results.final.evaluation_examples or 0) >= _MIN_ROWS_FOR_SUSPICION
    if has_columns and has_enough_rows and metrics.get("auc", 0) >= _SUSPICIOUS_AUC:
        remedy = "check that no column, nor the fact that a value is missing, is known only after the outcome"
        yield f"the AUC is nearly perfect; {remedy}"


def patient_notes(results: JobResults, metrics: Mapping[str, float]) -> Iterator[str]:
    """Explain how the report differs if patients have several rows."""
    sites = results.survey.sites
    unit = results.unit
    most_rows_per_patient = max((site.summary.patient_rows or 0 for site in sites), default=0)
    if most_rows_per_patient:
        interval = ", and the AUC has no interval" if "auc" in metrics else ""
        yield f"patients have several {unit}; the tables count {unit}{interval}"
    if most_rows_per_patient > 1:
        yield f"some groups have few patients with many {unit}, so all counts below {min_cell(sites)} are hidden"
