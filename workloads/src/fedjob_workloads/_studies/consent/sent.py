"""Every kind of sum that a study sends from a site, with its consent, its listing in a project, and its words.

Each function yields the lines of the consent screen for one model, and none if its settings ask for no such sum. The
site's gate and its audit log use the same lines. A new kind also goes into a row of `outputs` or `method_outputs`.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from fedjob_workloads._studies.consent.facts import StudyAtSite
from fedjob_workloads._studies.consent.sum_kinds import Listed, Need, sum_kind
from fedjob_workloads._studies.schemas.inputs import InputKind, study_inputs
from fedjob_workloads._studies.schemas.validation import LEAVE_SITE_OUT


def _inputs(facts: StudyAtSite) -> set[InputKind]:
    return {study_input.kind for study_input in study_inputs(facts.selection, is_in_project=facts.is_screened)}


def _by_score(facts: StudyAtSite, figure: str) -> str:
    condition = "" if facts.consents.small_groups and not facts.is_screened else "only by a project's exception, "
    return f"{condition}{figure}; two similar models can differ by one patient there"


@sum_kind(Need.NOTHING, Listed.WHOLE_COHORT)
def input_codes(facts: StudyAtSite) -> Iterator[str]:
    """Word the codes by which the sites compare the columns of a subset, or in a project all columns."""
    if InputKind.SUBSET_COLUMN in _inputs(facts):
        columns = "the study's columns" if facts.is_screened else "the subset's columns"
        yield (
            f"to compare the sites, of {columns} in all rows, also the excluded ones: "
            "whether they are constant, the first and last of a few codes, and a short hash of each common value"
        )


@sum_kind(Need.QUANTILES, Listed.WHOLE_COHORT)
def input_quartiles(facts: StudyAtSite) -> Iterator[str]:
    """Word the quartiles by which the sites compare these columns, durations and computed terms."""
    if _inputs(facts):
        inputs = "of computed terms, of durations, and of a subset's columns"
        if facts.is_screened:
            inputs = "of durations, and of the study's columns"
        yield (
            f"to compare the sites, {inputs} in all rows: "
            "the median, the interquartile range and the number of patients, all rounded"
        )


@sum_kind(Need.NOTHING, Listed.WHOLE_COHORT)
def input_flags(facts: StudyAtSite) -> Iterator[str]:
    """Word the flags that point to a mistake in one of these inputs."""
    inputs = _inputs(facts)
    if inputs:
        yield "whether a column seems to have a placeholder such as 999 or 1900-01-01, but no date"
    if InputKind.EVENT in inputs:
        yield "whether several codes of the event's column count as censored"


@sum_kind(Need.NOTHING, Listed.WHOLE_COHORT)
def outcome_comparison(facts: StudyAtSite) -> Iterator[str]:
    """Word the counts and flags by which missing outcomes are compared between arms, and events between sites."""
    if not facts.is_screened:
        yield "to compare the arms: the patients of each, and those without an outcome, rounded down to minCell"
    yield "whether many outcomes are missing, also in one arm, and whether each kind of event is frequent or absent"
    yield "which common values of the outcome count as no event"


@sum_kind(Need.NOTHING, Listed.OPTIONAL)
def counts(_: StudyAtSite) -> Iterator[str]:
    """Word the counts of round 1."""
    yield "the numbers of rows offered and used, of missing values in each variable, and of rows in each category"


@sum_kind(Need.NOTHING, Listed.REQUIRED)
def flags(_: StudyAtSite) -> Iterator[str]:
    """Word the flags of round 1."""
    yield (
        "the kinds and codes of the variables, whether the formula's words, any rows and repeated patients occur, "
        "and the consents"
    )


@sum_kind(Need.NOTHING, Listed.REQUIRED)
def further_model(facts: StudyAtSite) -> Iterator[str]:
    """Word all sums of a plan's further model."""
    if not facts.settings.has_table_one:
        yield "for each further model: the counts and the sums of a fit on its own rows, and its outcome by group"


@sum_kind(Need.NOTHING, Listed.OPTIONAL)
def table_one(facts: StudyAtSite) -> Iterator[str]:
    """Word the cells of Table 1, of which a further model has only its outcome."""
    if facts.settings.has_table_one:
        groups = f", also by {facts.settings.by} unless a cell is small" if facts.settings.by else ""
        yield f"for Table 1: counts, sums and squares{groups}"
    yield from further_model.lines(facts)


@sum_kind(Need.QUANTILES, Listed.OPTIONAL)
def quartiles(facts: StudyAtSite) -> Iterator[str]:
    """Word the search for the quartiles of Table 1."""
    if facts.settings.has_table_one:
        yield "for quartiles: the numbers of values up to thresholds that the server chooses"


@sum_kind(Need.NOTHING, Listed.REQUIRED)
def before_fit(_: StudyAtSite) -> Iterator[str]:
    """Word the sums that scale a model's columns, and that give its first parameters."""
    yield "before a fit: sums and squares of the model's columns and outcome, and sums for its starting values"


own_start: Final = replace(before_fit, listed=Listed.NOWHERE)
"""A starting value from a site's own fit, which is no sum over patients that a project could judge."""


@sum_kind(Need.NOTHING, Listed.FITTED)
def fit(_: StudyAtSite) -> Iterator[str]:
    """Word the steps of any likelihood."""
    yield "for each step of each fit: the deviance, a sum for each coefficient, and one for each pair of them"


@sum_kind(Need.NOTHING, Listed.FITTED)
def robust_errors(facts: StudyAtSite) -> Iterator[str]:
    """Word the sandwich."""
    study = facts.settings
    formula = facts.selection.formula
    if study.has_robust_errors or formula.cluster:
        yield "for robust errors: a further sum for each pair, but no cluster's name"
    elif not formula.has_random_intercept and not study.validation:
        yield "if patients have several rows: their number, and a further sum for each pair, for clustered errors"


@sum_kind(Need.NOTHING, Listed.BY_SITE)
def random_intercept(facts: StudyAtSite) -> Iterator[str]:
    """Word the sums of a mixed model."""
    if facts.selection.formula.has_random_intercept:
        yield "for the random intercept: this site's likelihood and its derivatives"


@sum_kind(Need.NOTHING, Listed.BY_SITE)
def follow_up(facts: StudyAtSite) -> Iterator[str]:
    """Word the summary that precedes every Cox model."""
    if facts.is_survival:
        yield "sums of the follow-up times, and flags such as whether events recur or a group is too small for a curve"


@sum_kind(Need.NOTHING, Listed.BY_SITE)
def log_rank_within_sites(facts: StudyAtSite) -> Iterator[str]:
    """Word the stratified test that each site computes from its own times."""
    study = facts.settings
    is_within_sites = facts.selection.formula.is_stratified_by_site
    if facts.is_survival and is_within_sites and study.by and (study.times or study.periods):
        yield f"for the stratified log-rank test: the observed less the expected events by {study.by}, but no time"


@sum_kind(Need.TIMES, Listed.BY_SITE)
def curves(facts: StudyAtSite) -> Iterator[str]:
    """Word the life table."""
    if facts.is_survival:
        yield "for survival curves and the log-rank test: at each time, the events and the rows at risk in each group"


@sum_kind(Need.TIMES, Listed.BY_SITE)
def by_time(facts: StudyAtSite) -> Iterator[str]:
    """Word the times of events, and the sums of a Cox model across sites."""
    if facts.settings.time_grid:
        yield "for each step of the time grid: events, rows at risk, and sums of their columns"
    elif facts.is_survival:
        yield "the time of each event, the rows then at risk, and sums of their columns, which can show single patients"


@sum_kind(Need.SITE_ESTIMATES, Listed.BY_SITE, declined="that this site's policy allows no estimate of its own")
def site_estimate(facts: StudyAtSite) -> Iterator[str]:
    """Word a site's own fit."""
    if facts.settings.site_estimates:
        yield f"the effect of {facts.settings.by} at this site, which masks do not hide"


@sum_kind(Need.NOTHING, Listed.BY_SITE)
def dispersion(facts: StudyAtSite) -> Iterator[str]:
    """Word the search for a negative binomial's shape."""
    if facts.settings.family.allows_overdispersion:
        yield "for the dispersion of counts: sums over all rows, but no single count"


@sum_kind(Need.NOTHING, Listed.FITTED)
def effect(facts: StudyAtSite) -> Iterator[str]:
    """Word the standardised means."""
    if treatment := facts.settings.effect:
        yield (
            f"for the effect of {treatment}: sums of the columns and predictions as if all had the same treatment, "
            "also in the subgroups that the formula names"
        )


@sum_kind(Need.NOTHING, Listed.FITTED)
def own_intercept(facts: StudyAtSite) -> Iterator[str]:
    """Word their errors under ``strata(.site)``."""
    if facts.settings.effect and facts.selection.formula.has_site_intercepts:
        yield "these predictions use this site's own intercept, whose share of their errors is summed too"


@sum_kind(Need.TIMES, Listed.BY_SITE)
def adjusted_curves(facts: StudyAtSite) -> Iterator[str]:
    """Word the standardised risks of a Cox model."""
    if facts.settings.effect and facts.is_survival:
        yield "for adjusted curves: at some times, sums of the predicted risks, and whether any row is still followed"


@sum_kind(Need.NOTHING, Listed.FITTED)
def weights(facts: StudyAtSite) -> Iterator[str]:
    """Word the way to propensity weights."""
    if facts.settings.propensity:
        yield "for the weights: the steps of the treatment's model, and whether a few patients carry an arm's weight"


@sum_kind(Need.NOTHING, Listed.REQUIRED)
def balance(facts: StudyAtSite) -> Iterator[str]:
    """Word the comparison of the weighted arms."""
    if facts.settings.propensity:
        yield "for balance: in each arm, the sums and squares of the weights and columns, and the weighted sums"


@sum_kind(Need.NOTHING, Listed.FITTED)
def weighted_errors(facts: StudyAtSite) -> Iterator[str]:
    """Word the sums by which errors allow for the estimation of the weights."""
    if facts.settings.propensity:
        yield "for weighted errors: a sum for each pair of a coefficient and a column of either model"


@sum_kind(Need.SCORE_GROUPS, Listed.BY_EXCEPTION)
def overlap(facts: StudyAtSite) -> Iterator[str]:
    """Word the histogram of the propensity."""
    if facts.settings.propensity:
        yield _by_score(facts, "for overlap: the rows of each arm in ten intervals of the propensity")


@sum_kind(Need.TIMES, Listed.BY_SITE)
def weights_by_time(facts: StudyAtSite) -> Iterator[str]:
    """Word the weighted life table, and the weights in a Cox model across sites."""
    if facts.settings.propensity and facts.is_survival:
        yield "at each time, the weights of the events and of the rows at risk"
        if facts.consents.event_times:
            yield "with exact times, these can be the weights of single patients"


@sum_kind(Need.NOTHING, Listed.BY_SITE)
def competing_event(facts: StudyAtSite) -> Iterator[str]:
    """Word the counts and the fit of the other cause."""
    if facts.settings.competing:
        yield "for the competing event: the same figures as for the event"


@sum_kind(Need.TIMES, Listed.BY_SITE)
def exits(facts: StudyAtSite) -> Iterator[str]:
    """Word the times at which rows end, and the rows that are left at the stated ones."""
    study = facts.settings
    if facts.is_survival and (study.times or study.competing):
        when = "step of the time grid" if study.time_grid else "time, which can show single patients"
        yield f"the rows whose follow-up ends, by cause and also by censoring, at each {when}"


@sum_kind(Need.TIMES, Listed.BY_SITE)
def fine_gray(facts: StudyAtSite) -> Iterator[str]:
    """Word the sums by which its errors allow for the curve of censoring."""
    if facts.settings.family.models_subdistribution:
        yield "for the model of Fine and Gray: by time, sums of the columns of those with the competing event"


@sum_kind(Need.NOTHING, Listed.BY_SITE)
def periods(facts: StudyAtSite) -> Iterator[str]:
    """Word the fit with an effect for each period."""
    if facts.settings.periods:
        yield "for each period: the events, and the sums of a fit for the treatment's effect in it"


@sum_kind(Need.NOTHING, Listed.BY_SITE)
def validation(facts: StudyAtSite) -> Iterator[str]:
    """Word the comparison of predictions with outcomes."""
    if facts.settings.validation:
        yield "for validation: sums of predictions, outcomes and errors, and counts of ordered pairs"


@sum_kind(Need.SCORE_GROUPS, Listed.BY_EXCEPTION)
def risk_groups(facts: StudyAtSite) -> Iterator[str]:
    """Word the outcomes by predicted risk."""
    if facts.settings.validation:
        yield _by_score(facts, "for calibration and the AUC across sites: the outcomes in groups of similar risks")


@sum_kind(Need.SITE_ESTIMATES, Listed.BY_SITE)
def at_some_sites(facts: StudyAtSite) -> Iterator[str]:
    """Word the sums to which only some sites add their rows."""
    if facts.settings.validation and facts.settings.validation.method == LEAVE_SITE_OUT:
        yield "this site's own validation, and the fits without each site, which masks do not hide"
