"""The words of a report. Each sentence depends on what the job stored, so that it is true for this run."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from fedjob_operator._api.resolve import built_in_parameter
from fedjob_operator._report.characteristics import name_of, row_counts, spelling
from fedjob_operator._report.document import Trees
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.performance import auc_interval, overall_figures
from fedjob_operator._report.protection import protection
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._messages.group_data import united_parameters
from fedjob_protocol._tables.columns import BySite, by_column, spread
from fedjob_protocol._tables.fit import NEWTON, FitState
from fedjob_protocol._tables.preparation import OTHER, Feature, Preparation
from fedjob_protocol._tables.summary import Basis, Outcome
from fedjob_protocol.config import DataOverride
from fedjob_workloads._finetuning.report import example_methods
from fedjob_workloads._trees.report import tree_methods

_NEWTON: Final = (
    "Newton's method on the sums of the sites' scores and information matrices, which are those of the pooled rows"
)


def title(study: JobResults) -> str:
    """Return the model with its outcome."""
    if study.is_analysis:
        return f"Analysis with {study.job.spec.strategy.name}"
    if study.has_trees and study.survey.sites:
        return f"{_model(study)} to predict {_outcome(study)}"
    return f"{_model(study)} of {_outcome(study)}" if study.survey.sites and not study.has_examples else _model(study)


def methods(study: JobResults, metrics: Mapping[str, float], trees: Trees | None = None) -> str:
    """Return the methods paragraph; ``metrics`` are those that the report shows."""
    if trees and study.preparation:
        data = [*_data(study), *_as_they_are(study, study.preparation)]
        return " ".join([*data, *tree_methods(study, trees), *protection(study), *_evaluation(study, metrics)])
    if study.has_examples:
        examples = example_methods(study, _tool(study))
        return " ".join([*examples, *_training(study), *protection(study), *_evaluation(study, metrics)])
    if study.model.outcome is Outcome.NONE and study.preparation:
        return " ".join(
            [*_data(study), *_whole_tables(study, study.preparation), *_training(study), *protection(study)]
        )
    data = [*_data(study), *_columns(study, study.preparation)] if study.preparation else []
    return " ".join([*data, *_training(study), *protection(study), *_limits(study), *_evaluation(study, metrics)])


def caveats(study: JobResults) -> Iterator[str]:
    """Yield the lines beside the coefficients: how they differ from those of all complete rows, and their limits."""
    if not study.regression or study.preparation is None:
        return
    yield from _held_out(study)
    if filled := _filled(study, study.preparation):
        yield f"Gaps in {shortened(filled, 8)} were filled with the mean or the most frequent category."
    yield from _limits(study)
    if study.survey.basis is not Basis.MANIFEST:
        yield "To estimate effects from all complete rows, with nothing filled or shrunk, use fedjob init --formula."


def _held_out(study: JobResults) -> Iterator[str]:
    if any(site.summary.held_out for site in study.survey.sites):
        total = row_counts(study.survey.sites, study.final.evaluation_examples)[1].overall
        count = "Some" if total.count is None or total.is_partial else f"{total.count:,}"
        yield f"{count} rows were held out for the metrics, and are not in the estimates."


def _limits(study: JobResults) -> Iterator[str]:
    fit, preparation = study.final.fit, study.preparation
    if not study.regression or preparation is None:
        return
    if study.job.spec.privacy and study.job.spec.privacy.differential:
        yield "Clipping biases the estimates, and they include random noise. They have no intervals or p values."
    elif fit is None:
        yield (
            "The estimates are those of the last round and may not have converged. They have no intervals or p values, "
            "which need the strategy Newton."
        )
    elif fit.state is FitState.CONVERGED:
        if ridge := built_in_parameter(study.job.spec.strategy, "ridge"):
            yield (
                f"A ridge penalty of {ridge} on the standardised coefficients shrinks the estimates, so intervals and "
                "p values are approximate."
            )
        if _filled(study, preparation):
            yield "Filled values count as observed, which can bias the estimates and makes the intervals too narrow."
    are_apart = study.site_count > 1 and not all(site.summary.is_partition for site in study.survey.sites)
    if study.regression.has_intercept and are_apart and all(record.confounded is None for record in study.records):
        yield "It was not checked whether leaving out the site changes the estimates."


def _model(study: JobResults) -> str:
    return study.model.title or f"Model {study.job.spec.model.name}"


def _label(study: JobResults) -> str:
    name = study.survey.sites[0].summary.label.name
    return f"column {name}" if name.isdigit() else name


def _several(count: int, noun: str) -> str:
    return f"{count} {noun}{'s' * (count != 1)}"


def _filled(study: JobResults, preparation: Preparation) -> list[str]:
    """Return the names of the columns whose gaps were filled."""
    columns = [] if preparation.design.drops_missing else _inputs(study, preparation)
    return [name_of(column) for column in columns if any(part.missing for part in column.values())]


def _inputs(study: JobResults, preparation: Preparation) -> list[BySite]:
    used = {feature.key for feature in preparation.inputs}
    return [column for key, column in by_column(study.survey.sites).items() if key in used]


def _intercepts(study: JobResults, preparation: Preparation) -> str:
    if study.survey.basis is not None:  # totals do not tell whether a column is the site
        return "No term for the site was added to the columns"
    names = [name_of(column) for column in _inputs(study, preparation) if _is_site_level(study, column)]
    if names:
        return f"The sites' intercepts differ by {shortened(names, 4)} (constant within each site)"
    return "All sites share one intercept"


def _is_site_level(study: JobResults, column: BySite) -> bool:
    """Return whether a column has one value at each site that is large enough to tell."""
    parts = [column[site.name] for site in study.survey.sites if site.summary.rows >= site.summary.min_cell]
    moments = (spread([part]) for part in parts)
    varies = any(part.has_rare or part.is_masked or len(part.levels) > 1 for part in parts)
    return bool(parts) and not varies and all(deviation <= 1e-12 * abs(mean) for mean, deviation in moments)


def _outcome(study: JobResults) -> str:
    """Name the values that count as yes, which fix the direction of the ratios."""
    if (preparation := study.preparation) is None:
        return _label(study)
    labels = {site.name: site.summary.label for site in study.survey.sites}
    positive = preparation.design.positive or (preparation.classes[1:] if len(preparation.classes) == 2 else ())
    values = " or ".join(spelling(labels, key) for key in positive)
    return f"{_label(study)} = {values}" if values else _label(study)


def _tool(study: JobResults) -> str:
    return f"fedjob {study.final.fingerprint.get('aggregator', '')}".rstrip()


def _data(study: JobResults) -> Iterator[str]:
    sites, outcome, tool = study.survey.sites, _outcome(study), _tool(study)
    if all(site.summary.is_partition for site in sites):
        yield f"The rows were divided among {_several(study.site_count, 'simulated site')} and analysed with {tool}."
    else:
        yield f"Data of {_several(study.site_count, 'site')} were analysed with {tool}, without pooling their rows."
    if study.model.outcome is Outcome.NONE:
        return
    time = sites[0].summary.time
    yield f"The outcome was the time ({time.name}) until {outcome}." if time else f"The outcome was {outcome}."
    if any(site.summary.without_label for site in sites):
        yield "Rows without an outcome were left out."
    yield from _held_out(study) if study.regression else ()


def _columns(study: JobResults, preparation: Preparation) -> Iterator[str]:
    is_inherited = study.job.spec.model.init_from is not None
    origin = "as stored with the model" if is_inherited else "over the training rows of all sites"
    is_declared = study.survey.basis is Basis.MANIFEST
    if is_declared and not is_inherited:
        origin = "as stated in the manifest"
    if study.survey.basis is not None:
        yield "Columns and categories were declared in the manifest."
    if preparation.design.drops_missing:
        yield "Only rows without missing values were used."
    elif is_declared:
        yield f"Any missing numbers were filled with the mean {origin}."
    elif _filled(study, preparation):
        yield f"Missing values were filled once, with the mean or the most frequent category {origin}."
    if any(term.level is None for term in preparation.terms):
        units = "; coefficients are given in the units of the files" if study.regression else ""
        yield f"Numbers were standardised by mean and standard deviation {origin}{units}."
    if any(term.level is not None for term in preparation.terms):
        yield "Categories were coded as indicators, against one reference value each."
    yield from _rare_values(study, preparation.inputs)
    if preparation.class_weights and study.is_built_in:
        # Balanced weights would tell the size of each class.
        pairs = zip(preparation.classes, preparation.class_weights, strict=True)
        given = ", ".join(f"{name}: {weight:g}" for name, weight in pairs)
        how = "inversely to their frequency" if preparation.design.is_balanced else f"({given})"
        yield f"Classes were weighted {how}, so the predicted probabilities are not risks."


def _as_they_are(study: JobResults, preparation: Preparation) -> Iterator[str]:
    """Describe the inputs of a model that needs them neither filled, nor standardised, nor as indicators."""
    if study.survey.basis is not None:
        yield "Columns and categories were declared in the manifest."
    if preparation.design.drops_missing:
        yield "Only rows without missing values were used."
    yield from _rare_values(study, preparation.inputs)


def _whole_tables(study: JobResults, preparation: Preparation) -> Iterator[str]:
    """Describe the rows of an analysis without a model."""
    if study.survey.basis is not None:
        yield "Columns and categories were declared in the manifest."
    if any(site.summary.held_out for site in study.survey.sites):
        yield "Some rows were held out, and not analysed."
    if preparation.design.drops_missing:
        yield "Only rows without missing values were used."
    yield from _rare_values(study, preparation.features)


def _rare_values(study: JobResults, features: Sequence[Feature]) -> Iterator[str]:
    columns = by_column(study.survey.sites)
    if rare := [each.key for each in features if OTHER in (each.levels or ()) and each.key in columns]:
        which = "rare at every site" if study.survey.basis is None else "not listed in the manifest"
        yield f"Values of {', '.join(name_of(columns[key]) for key in rare)} that are {which} form {OTHER}."


def _training(study: JobResults) -> Iterator[str]:
    spec, final, fit = study.job.spec, study.final, study.final.fit
    settings = ", ".join(f"{name} {value}" for name, value in spec.strategy.parameters.items())
    algorithm = f"{spec.strategy.name} ({settings})" if settings else spec.strategy.name
    if study.is_analysis:
        yield f"The results were computed with {algorithm} in {_several(final.round, 'step')}."
    elif fit is None:
        counts = sorted({len(record.contributors) for record in study.records[1:]}) or [0]
        clients = f"{counts[0]} to " * (len(counts) > 1) + _several(counts[-1], "client")
        yield (
            f"{'The model' if study.has_examples else _model(study)} was trained with {algorithm} for "
            f"{_several(final.round, 'round')}, each with the updates of {clients} (seed {spec.seed})."
        )
    else:
        end = "converged in" if fit.state is FitState.CONVERGED else "had not converged after"
        method = _NEWTON if spec.strategy.name == NEWTON else algorithm
        yield f"{_model(study)} was fitted by {method}; it {end} {_several(final.round, 'step')}."
    if spec.model.init_from:
        yield "Training started from an earlier model."
    if study.regression and study.regression.assumptions:
        yield study.regression.assumptions
    if study.regression and study.regression.has_intercept and study.site_count > 1 and study.preparation:
        yield f"{_intercepts(study, study.preparation)}, and rows were taken as independent."
    if fit and fit.estimates:
        law = "the normal distribution" if fit.degrees_of_freedom is None else "Student's t"
        errors = " and sandwich standard errors" if study.preparation and study.preparation.class_weights else ""
        yield f"Wald 95 % intervals and two-sided p values use {law}{errors}, without correction for multiple tests."


def _choice_of_held_out(study: JobResults) -> Iterator[str]:
    """Describe ``split`` and ``group``. Of a member's policy, only the survey's sign of repeated patients is known."""
    if "held-out" not in study.measured_on:
        return
    spec = study.job.spec
    settings = [united_parameters(spec.data, group.data or DataOverride()) for group in spec.client_groups]
    has_split = [each.get("split") is not None and not each.get("testPath") for each in settings]
    if any(has_split):
        where = "" if all(has_split) else " at some sites"
        yield f"The held-out {study.unit} were given by a column of the data{where}."
    if any(each.get("user") is not None for each in settings):  # a share of each user is held out
        return
    has_group = [each.get("group", each.get("groupPattern")) is not None for each in settings]
    is_told_by_all = study.survey.basis is None and all(site.summary.patient_rows for site in study.survey.sites)
    if all(has_group) or is_told_by_all:
        yield "Whole patients were held out."
    elif any(has_group) or study.has_dependent_rows:
        yield "Whole patients were held out at the sites that identify them."


def _optimism(study: JobResults) -> Iterator[str]:
    if "training" in study.measured_on:
        yield f"Metrics on training {study.unit} are optimistic."
    elif study.has_trees and study.job.status.best:
        yield "These rows also chose the number of trees, so the metrics are slightly optimistic."


def _evaluation(study: JobResults, metrics: Mapping[str, float]) -> Iterator[str]:
    if not study.final.metrics:
        yield "The final model was not evaluated."
        return
    yield f"The final model was evaluated on the {study.measured_on}."
    yield from _choice_of_held_out(study)
    yield from _optimism(study)
    if study.is_combined and study.preparation and not study.final.sums:
        yield f"The overall metrics are combined from those of the sites, not computed over all {study.unit}."
    if not study.is_built_in:
        return
    if study.model.generates_text:
        yield "Loss and accuracy are those of the next token."
    if "truncated" in metrics and study.has_examples:
        yield "The metric truncated is the share of texts that were cut to the model's length."
    if "sensitivity" in metrics and study.is_binary:
        yield "Accuracy, sensitivity and specificity use a threshold of 0.5."
    elif "auc" in metrics and study.preparation and len(study.preparation.classes) > 2:
        means = ", and overall are means over the sites" * bool(study.is_combined and study.final.sums)
        yield f"AUC, sensitivity and specificity are means over each class against the rest{means}."
    if "auc" in metrics and study.is_binary and study.is_combined and study.final.sums:
        yield f"The overall AUC compares {study.unit} of different sites by grouped predictions, so it is approximate."
    if not study.has_dependent_rows and auc_interval(metrics.get("auc"), overall_figures(study)[1]):
        yield "The 95 % interval of the AUC is DeLong's, from grouped predictions."
    if "concordance" in metrics and study.preparation and study.preparation.design.outcome is Outcome.SURVIVAL:
        yield "The concordance compares pairs within a site."
