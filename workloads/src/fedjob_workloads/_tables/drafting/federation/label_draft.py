"""Draft a job that predicts one column of a federation's tables, the label: ``fedjob init --federation --label``.

No file can be read, so the model is chosen by the label's values that the sites list in the catalogue. Under secure
aggregation no site tells its columns and classes while the job runs, so the draft declares them in the manifest. The
*outcome* is the label, or a time and an event.
"""

from collections.abc import Iterator
from typing import Any

from fedjob._errors import DataError, ManifestError, UsageError
from fedjob._federation.checks import CatalogueComparison
from fedjob._manifest.reading import check_document
from fedjob._manifest.request import CatalogueSource, FederationDraft, Offers
from fedjob._observer import option
from fedjob_operator._api.resolve import is_secure
from fedjob_operator._validation.parameters import builtin_problems
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.offered_values import all_values, spellings
from fedjob_protocol._federation.units import OUTCOME, listed_keys, used_columns
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.keys import key_among, name_key, value_key
from fedjob_protocol._tables.summary import NO, YES, Outcome
from fedjob_workloads._tables.catalogue.offered_values import ColumnBySite, is_textual, is_usable, name_of
from fedjob_workloads._tables.drafting.federation.table_draft import (
    declare_columns,
    finished_draft,
    ignore_partial_columns,
    unknown_values_error,
    with_sites,
)
from fedjob_workloads._tables.drafting.label_draft import (
    FOR_MORE_CLASSES,
    FOR_TWO_CLASSES,
    ModelChoice,
    for_numbers,
    label_document,
    stated_model,
)
from fedjob_workloads._tables.drafting.request import TablesRequest
from fedjob_workloads._tables.drafting.workload import drafting_of


def draft_for_label(request: TablesRequest, source: CatalogueSource) -> FederationDraft:
    """Draft the job; raise `FedjobError` if the sites would not run it."""
    request, group = with_sites(request, source)
    choice = stated_model(request)
    if choice is None:
        choice = _choose_model(_offered_label(request, source.offers))
    document = label_document(request, choice.model)
    job = check_document(document)
    if problems := list(builtin_problems(job.spec)):
        raise ManifestError(problems)
    notes = [*group.notes, *choice.notes()]

    comparison = CatalogueComparison(job, source.offers)
    notes += ignore_partial_columns(document["spec"], comparison, named=listed_keys(comparison.config, *OUTCOME))

    comparison = CatalogueComparison(check_document(document), source.offers)  # anew, without the ignored columns
    comparison.check_columns()
    _check_label(comparison)
    notes += drafting_of(job.spec).catalogue_notes(document)
    if is_secure(job.spec):
        notes += declare_columns(document["spec"], _input_declarations(comparison))
        notes += _declare_outcome(document, comparison)
    return finished_draft(document, source.offers, notes)


def _offered_label(request: TablesRequest, offers: Offers) -> ColumnBySite:
    """Return the label's column; raise `ManifestError` if the sites list only other columns."""
    provisional_job = check_document(label_document(request, "logistic"))  # only its columns matter
    comparison = CatalogueComparison(provisional_job, offers)
    key = name_key(request.parameters["label"])
    if key not in comparison.columns:
        comparison.check_columns()
    return comparison.columns.get(key, {})


def _choose_model(label: ColumnBySite) -> ModelChoice:
    value_counts = [len(offered.categories) for offered in label.values() if offered.categories]
    if not value_counts and not any(offered.kind for offered in label.values()):
        raise UsageError(f"the catalogue does not tell the kind of the label; name the model with {option('--model')}")
    values = all_values(label)
    most_sites_list_values = 2 * len(value_counts) >= len(label)
    # Values are counted per site. 0 and 1 at one site with 1 and 2 at another are two classes that are coded
    # differently, and not three values of a number.
    if most_sites_list_values and max(value_counts) <= 2 and len(values) >= 2:
        return FOR_TWO_CLASSES
    if is_textual(label):
        return FOR_MORE_CLASSES
    all_sites_list_values = len(value_counts) == len(label)
    if all_sites_list_values and len(values) == 1:
        raise UsageError(f"the label has only one common value; name the model with {option('--model')}")
    return for_numbers()


def _check_label(comparison: CatalogueComparison) -> None:
    """Refuse a label or an event whose listed values show that the job would fail after its approval."""
    config = comparison.config
    key = min(listed_keys(config, "label", "event"), default="")  # a job has only one of the two
    column = comparison.columns.get(key, {})
    values = spellings(all_values(column))  # by key
    if len(values) < 2:
        return
    fact = f"{name_of(column)} has the values {shortened(list(values.values()), 8)}"
    if positive := config.data.parameters.get("positive"):
        if not any(key_among(value_key(value), values) in values for value in positive):
            raise DataError(f"{fact}, but positive lists none of them; correct it")
        return
    if "event" in config.data.parameters:
        needs_positive = set(values) != {NO, YES}
    else:
        needs_positive = len(values) > 2 and model_traits(config.model.name).is_binary
    if needs_positive:
        raise DataError(f"{fact}; list those that count as the event in positive")


def _input_declarations(comparison: CatalogueComparison) -> Iterator[dict[str, Any]]:
    """Yield the entry of ``privacy.columns`` for each input. A text with a single value is no input."""
    config = comparison.config
    inputs = used_columns(config, comparison.columns) - listed_keys(config, *OUTCOME)
    categorical = listed_keys(config, "categorical")
    for key, column in comparison.columns.items():
        if key not in inputs or not is_usable(column):
            continue
        values = all_values(column)
        if key not in categorical and not is_textual(column):
            yield {"name": name_of(column)}
        elif len(values) > 1:
            yield {"name": name_of(column), "categories": values}
        elif key in categorical:
            raise unknown_values_error(name_of(column))


def _declare_outcome(document: dict[str, Any], comparison: CatalogueComparison) -> list[str]:
    """Name the outcome's columns by text and not by position, list its classes, and return notes."""
    parameters = document["spec"]["data"].get("parameters", {})
    for role in OUTCOME:
        if role in parameters:
            parameters[role] = str(parameters[role])
    has_classes = model_traits(comparison.config.model.name).outcome is Outcome.CLASSES
    are_stated = "positive" in parameters or "classes" in parameters
    if not has_classes or are_stated:
        return []
    if note := drafting_of(comparison.job.spec).declare_label(document, comparison.config, comparison.columns):
        return [note]
    label = comparison.columns.get(name_key(parameters.get("label", "")), {})
    classes = all_values(label)
    if len(classes) < 2:
        raise DataError("the catalogue lacks the classes of the label; list them in classes, or set positive")
    parameters["classes"] = classes
    return []
