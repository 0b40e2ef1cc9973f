"""The sentences of a report's methods that say where the data came from, and how they became the model's inputs.

They rest on the survey, each site's summary of its data, and on the `Preparation`, which is stored with the model and
has the means, categories and classes. A survey has a ``basis`` only under privacy: it then consists of totals, or of
what the manifest declares.
"""

from collections.abc import Iterator, Sequence

from fedjob_operator._api.resolve import traits
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.methods.phrases import counted, software
from fedjob_operator._report.suppression import min_cell
from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol._tables.preparation import OTHER, Feature, Preparation
from fedjob_protocol._tables.summary import Basis, Outcome
from fedjob_protocol.declaration import ModelTraits
from fedjob_workloads._tables.paper.columns import name_of, spelling
from fedjob_workloads._tables.paper.project import project_methods, project_sample
from fedjob_workloads._tables.paper.row_counts import held_out_line
from fedjob_workloads._tables.survey.columns import BySite, by_column


def regression_of(results: JobResults) -> ModelTraits | None:
    """Return the traits of a regression on tables whose coefficients all sites share.

    The user's algorithm may keep anything in the model's tensors, so only the estimates of its fit count.
    """
    spec = results.job.spec
    has_personal_layers = bool(spec.model.exclude)
    if not results.model.is_regression or results.preparation is None or has_personal_layers:
        return None
    has_custom_algorithm = spec.strategy.name not in STRATEGIES and traits(spec).has_site_code
    if has_custom_algorithm and results.final.fit is None:
        return None
    return results.model


def tables(results: JobResults) -> Iterator[str]:
    """Describe the sites and the outcome of a job on tables, and say if the manifest had to declare the columns."""
    tool = software(results)
    if results.is_simulated:
        yield f"The rows were divided among {counted(results.site_count, 'simulated site')} and analysed with {tool}."
    else:
        yield f"Data of {counted(results.site_count, 'site')} were analysed with {tool}, without pooling their rows."
    min_count = min_cell(results.survey.sites)
    yield from project_methods(project_sample(results, min_count), min_count)
    if results.model.outcome is not Outcome.NONE:
        yield from _outcome(results)
    is_private = results.survey.basis is not None
    if is_private:
        yield "Columns and categories were declared in the manifest."


def outcome_text(results: JobResults) -> str:
    """Name the label of a job on tables with the values that count as yes, as in "stage = III or IV".

    Without those values, a reader could not tell which way an odds ratio points.
    """
    sites = results.survey.sites
    label = sites[0].summary.label.name
    if label.isdigit():  # a position, in place of a name
        label = f"column {label}"
    if results.preparation is None:
        return label
    positive = results.preparation.design.positive or ()
    if not positive and len(results.classes) == 2:  # by default, the second class counts as yes
        positive = results.classes[1:]
    column = {site.name: site.summary.label for site in sites}
    values = " or ".join(spelling(column, key) for key in positive)
    return f"{label} = {values}" if values else label


def _outcome(results: JobResults) -> Iterator[str]:
    sites = results.survey.sites
    survival_time = sites[0].summary.time
    if survival_time:
        yield f"The outcome was the time ({survival_time.name}) until {outcome_text(results)}."
    else:
        yield f"The outcome was {outcome_text(results)}."
    if any(site.summary.without_label for site in sites):
        yield "Rows without an outcome were left out."
    if regression_of(results):
        yield from held_out_rows(results)


def examples(results: JobResults) -> Iterator[str]:
    """Describe the sites and the classes of a job on images or texts."""
    sites = results.survey.sites
    unit = results.unit
    tool = software(results)
    if results.is_simulated:
        yield f"The {unit} were divided among {counted(results.site_count, 'simulated site')} and used with {tool}."
    else:
        yield f"The {unit} of {counted(results.site_count, 'site')} were used with {tool}, without pooling them."
    if results.classes:
        are_declared = bool(sites[0].summary.design.classes)
        origin = "declared in the manifest" if are_declared else "united by name over the sites"
        yield f"There were {len(results.classes)} classes, {origin}."
    if any(site.summary.without_label for site in sites):
        yield f"{unit.capitalize()} without a class were left out."
    if any(site.summary.unreadable for site in sites):
        yield f"{unit.capitalize()} that were empty or could not be read were left out."


def held_out_rows(results: JobResults) -> Iterator[str]:
    """Say how many rows a regression's estimates lack, as far as the report's tables show that."""
    sites = results.survey.sites
    if any(site.summary.held_out for site in sites):
        total = held_out_line(sites, results.final.evaluation_examples).overall
        is_hidden = total.count is None or total.is_partial
        count = "Some" if is_hidden else f"{total.count:,}"
        yield f"{count} rows were held out for the metrics, and are not in the estimates."


def standardised_inputs(results: JobResults, preparation: Preparation) -> Iterator[str]:
    """Describe how missing values were filled, numbers standardised, and categories coded."""
    is_declared = results.survey.basis is Basis.MANIFEST
    if results.job.spec.model.init_from is not None:
        origin = "as stored with the model"
    elif is_declared:
        origin = "as stated in the manifest"
    else:
        origin = "over the training rows of all sites"

    if preparation.design.drops_missing:
        yield from complete_rows(preparation)
    elif is_declared:
        yield f"Any missing numbers were filled with the mean {origin}."
    elif filled_columns(results, preparation):
        yield f"Missing values were filled once, with the mean or the most frequent category {origin}."
    has_numbers = any(term.level is None for term in preparation.terms)
    has_categories = any(term.level is not None for term in preparation.terms)
    if has_numbers:
        units = "; coefficients are given in the units of the files" if regression_of(results) else ""
        yield f"Numbers were standardised by mean and standard deviation {origin}{units}."
    if has_categories:
        yield "Categories were coded as indicators, against one reference value each."
    yield from rare_values(results, preparation.inputs)
    if results.is_built_in:
        yield from _class_weights(preparation)


def _class_weights(preparation: Preparation) -> Iterator[str]:
    if not preparation.class_weights:
        return
    if preparation.design.is_balanced:  # these weights would reveal the size of each class
        manner = "inversely to their frequency"
    else:
        pairs = zip(preparation.classes, preparation.class_weights, strict=True)
        weights = ", ".join(f"{name}: {weight:g}" for name, weight in pairs)
        manner = f"({weights})"
    yield f"Classes were weighted {manner}, so the predicted probabilities are not risks."


def analysed_rows(results: JobResults, preparation: Preparation) -> Iterator[str]:
    """Describe the rows of an analysis without a model."""
    if any(site.summary.held_out for site in results.survey.sites):
        yield "Some rows were held out, and not analysed."
    yield from complete_rows(preparation)
    yield from rare_values(results, preparation.features)


def complete_rows(preparation: Preparation) -> Iterator[str]:
    """Say so if rows with missing values were dropped."""
    if preparation.design.drops_missing:
        yield "Only rows without missing values were used."


def rare_values(results: JobResults, features: Sequence[Feature]) -> Iterator[str]:
    """Name the columns in which some categories were joined into one."""
    columns = by_column(results.survey.sites)
    keys = [feature.key for feature in features if OTHER in (feature.levels or ())]
    names = [name_of(columns[key]) for key in keys if key in columns]
    if names:
        is_private = results.survey.basis is not None
        reason = "not listed in the manifest" if is_private else "rare at every site"
        yield f"Values of {', '.join(names)} that are {reason} form {OTHER}."


def input_columns(results: JobResults, preparation: Preparation) -> list[BySite]:
    """Return the sites' summaries of each column that the model uses."""
    used = {feature.key for feature in preparation.inputs}
    return [column for key, column in by_column(results.survey.sites).items() if key in used]


def filled_columns(results: JobResults, preparation: Preparation) -> list[str]:
    """Return the names of the columns whose missing values were filled."""
    if preparation.design.drops_missing:
        return []
    columns = input_columns(results, preparation)
    return [name_of(column) for column in columns if any(summary.missing for summary in column.values())]
