"""The sentences of a report's methods that say on which rows the final model was evaluated, and what its metrics mean.

Overall metrics are *combined* if they come from several sites in place of one evaluator. They are then computed from
the sites' sums if the final record has those, and otherwise from the sites' metrics.
"""

from collections.abc import Iterable, Iterator

from fedjob_operator._report.document import Metrics
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.suppression import is_small, min_cell
from fedjob_protocol._messages.group_data import united_parameters
from fedjob_protocol._tables.summary import Outcome
from fedjob_protocol.config import DataOverride


def evaluation(
    results: JobResults,
    metrics: Metrics,
    *,
    is_binary: bool,
    optimism: Iterable[str] = (),
    definitions: Iterable[str] = (),
) -> Iterator[str]:
    """Describe the evaluation.

    Args:
        results: The job.
        metrics: The metrics that the report shows.
        is_binary: The model has two classes.
        optimism: A workload's sentences on why even metrics on held-out rows flatter the model.
        definitions: A workload's sentences on the meaning of its metrics.
    """
    if not results.final.metrics:
        yield "The final model was not evaluated."
        return
    has_sites = bool(results.survey.sites)
    yield f"The final model was evaluated on the {results.measured_on}{'' if has_sites else _size(results)}."
    uses_held_out_rows = has_sites and "held-out" in results.measured_on
    uses_training_rows = has_sites and "training" in results.measured_on
    if uses_held_out_rows:
        yield from _choice_of_held_out(results)
    if uses_training_rows:
        yield f"Metrics on training {results.unit} are optimistic."
    else:
        yield from optimism
    has_survey = results.preparation is not None
    if results.is_combined and has_survey and not results.final.sums:
        yield f"The overall metrics are combined from those of the sites, not computed over all {results.unit}."
    if results.is_built_in:  # the metrics of a custom trainer may mean anything
        yield from definitions
        yield from _common_definitions(results, metrics, is_binary=is_binary)


def _size(results: JobResults) -> str:
    """Return the number of evaluated examples in brackets, for a report that has no table of its rows."""
    count = results.final.evaluation_examples
    is_shown = count and not results.is_private and not is_small(count, min_cell(()))
    return f" (n = {count:,})" if is_shown else ""


def _choice_of_held_out(results: JobResults) -> Iterator[str]:
    """Say how the held-out rows were chosen.

    The data parameter ``split`` names a column that marks them, and ``group`` one that identifies patients. A site may
    also name the patients' column in its own policy. Its summary shows that only if patients have several rows.
    """
    spec = results.job.spec
    settings = [united_parameters(spec.data, group.data or DataOverride()) for group in spec.client_groups]
    has_split = [data.get("split") is not None and not data.get("testPath") for data in settings]
    if any(has_split):
        where = "" if all(has_split) else " at some sites"
        yield f"The held-out {results.unit} were given by a column of the data{where}."
    if any(data.get("user") is not None for data in settings):  # a share of each user is held out
        return
    has_group = [data.get("group", data.get("groupPattern")) is not None for data in settings]
    survey = results.survey
    has_summary_per_site = survey.basis is None
    all_know_patients = has_summary_per_site and all(site.summary.patient_rows for site in survey.sites)
    if all(has_group) or all_know_patients:
        yield "Whole patients were held out."
    elif any(has_group) or results.has_dependent_rows:
        yield "Whole patients were held out at the sites that identify them."


def _common_definitions(results: JobResults, metrics: Metrics, *, is_binary: bool) -> Iterator[str]:
    is_from_sums = results.is_combined and bool(results.final.sums)
    if "sensitivity" in metrics.overall and is_binary:
        yield "Accuracy, sensitivity and specificity use a threshold of 0.5."
    elif "auc" in metrics.overall and len(results.classes) > 2:
        overall = ", and overall are means over the sites" if is_from_sums else ""
        yield f"AUC, sensitivity and specificity are means over each class against the rest{overall}."
    if "auc" in metrics.overall and is_binary and is_from_sums:
        unit = results.unit
        yield f"The overall AUC compares {unit} of different sites by grouped predictions, so it is approximate."
    if metrics.auc_interval:
        yield "The 95 % interval of the AUC is DeLong's, from grouped predictions."
    is_survival = results.preparation is not None and results.preparation.design.outcome is Outcome.SURVIVAL
    if "concordance" in metrics.overall and is_survival:
        yield "The concordance compares pairs within a site."
