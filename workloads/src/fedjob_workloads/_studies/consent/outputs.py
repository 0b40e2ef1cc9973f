"""Everything that a study sends from a site, besides the *survey*: the summary of columns in every job on tables.

Each output has its row in the manual, and a function that words it for one study. The consent screen,
``fedjob-client check`` and the audit log print those lines. Declare a new kind of sum in `method_outputs`.

A *study* is an analysis with a model formula. Its *subset* is a condition on rows, and ``by`` is the column whose
groups it compares, such as the treatment. *Consents* are the permissions in the site's policy, and *masks* are those of
secure aggregation.
"""

from collections.abc import Iterator
from typing import Final

from fedjob_protocol._policy.output import Output, OutputGroup
from fedjob_protocol._schemas.study_inputs import InputKind, study_inputs
from fedjob_workloads._studies.consent.facts import StudyAtSite
from fedjob_workloads._studies.consent.method_outputs import METHOD_OUTPUTS


def _inputs(facts: StudyAtSite) -> Iterator[str]:
    """Word what is sent to compare the subset, the dates and the computed terms between sites."""
    kinds = {study_input.kind for study_input in study_inputs(facts.selection)}
    if InputKind.SUBSET_COLUMN in kinds:
        yield (
            "to compare the sites, of the subset's columns in all rows, also the excluded ones: "
            "whether they are constant, the first and last of a few codes, and a short hash of each common value"
        )
    if kinds and facts.consents.quantiles:
        yield (
            "to compare the sites, of computed terms, of durations, and of a subset's columns in all rows: "
            "the median, the interquartile range and the number of patients, all rounded"
        )
    if kinds:
        yield "whether a column seems to have a placeholder such as 999 or 1900-01-01, but no date"
    if InputKind.EVENT in kinds:
        yield "whether several codes of the event's column count as censored"


def _census(_: StudyAtSite) -> Iterator[str]:
    yield "the numbers of rows offered and used, of missing values in each variable, and of rows in each category"


def _table_one(facts: StudyAtSite) -> Iterator[str]:
    if not facts.selection.parameters.has_table_one:
        return
    by = facts.selection.parameters.by
    groups = f", also by {by} unless a cell is small" if by else ""
    yield f"for Table 1: counts, sums and squares{groups}"
    if facts.consents.quantiles:
        yield "for quartiles: the numbers of values up to thresholds that the server chooses"


def _fit(facts: StudyAtSite) -> Iterator[str]:
    formula = facts.selection.formula
    yield "for each step of each fit: the deviance, a sum for each coefficient, and one for each pair of them"
    if facts.selection.parameters.robust or formula.cluster:
        yield "for robust errors: a further sum for each pair, but no cluster's name"
    if formula.has_random_intercept:
        yield "for the random intercept: this site's likelihood and its derivatives"


def _follow_up(facts: StudyAtSite) -> Iterator[str]:
    if facts.is_survival:
        yield "sums of the follow-up times, and flags such as whether events recur or a group is too small for a curve"


def _curves(facts: StudyAtSite) -> Iterator[str]:
    if facts.tells_times:
        yield "for survival curves and the log-rank test: at each time, the events and the rows at risk in each group"


def _sums_by_time(facts: StudyAtSite) -> Iterator[str]:
    if facts.selection.parameters.time_grid:
        yield "for each step of the time grid: events, rows at risk, and sums of their columns"
    elif facts.is_survival and facts.consents.event_times:
        yield "the time of each event, the rows then at risk, and sums of their columns, which can show single patients"


def _site_estimate(facts: StudyAtSite) -> Iterator[str]:
    study = facts.selection.parameters
    if study.site_estimates and facts.consents.site_estimates:
        yield f"the effect of {study.by} at this site, which masks do not hide"


OUTPUTS: Final = OutputGroup[StudyAtSite](
    title="Studies with a formula",
    introduction="The first of these messages has the task `survey`, and the others have the task `analyse`.",
    name_heading="step",
    outputs=(
        Output(
            name=(
                "[a study's subset, dates and computed terms](../studies/survey.md#subsets-dates-and-computed-terms)"
            ),
            content=(
                "For the subset's columns **in all rows, also the excluded ones**, and for durations and computed "
                "terms, the client sends the rounded median, interquartile range and number of patients. It also "
                "sends the numbers of rows before and after the subset, short hashes of common values, the first "
                "and last of a few codes, and flags for placeholders such as 1900-01-01 and for censored codes. "
                "Under secure aggregation, it then compares these with the totals, and sends masked flags."
            ),
            limits="`minCell` and `allowQuantiles` apply. No sum, no count of a value and no date is sent.",
            lines=_inputs,
        ),
        Output(
            name="round 1",
            content=(
                "The client sends the numbers of rows that are offered, in the subset, complete, and in each "
                "category, and the number with a missing or undefined value in each variable. It also sends the "
                "kinds of the variables, whether the words in the formula are common values, and your consents."
            ),
            limits=(
                "[`strict`](disclosure.md#formulas-and-subsets) applies. The numbers of missing values and of "
                "excluded rows are exact."
            ),
            lines=_census,
        ),
        Output(
            name="Table 1",
            content=(
                "The client sends counts, sums and squares, also by group; which variables have a small cell; "
                "and, for the quartiles, the numbers of values up to thresholds that the server chooses."
            ),
            limits=(
                "`minCell` and `allowQuantiles` apply. Your most extreme values are moved inwards before they are "
                "counted."
            ),
            lines=_table_one,
        ),
        Output(
            name="each step of a fit",
            content=(
                "The client sends sums and squares of the model's columns, and the log-likelihood, the score and "
                "the information matrix of the formula and of its smaller models. For robust standard errors, it "
                "sends the products of the scores and the number of clusters. For a random intercept, it sends "
                "your likelihood and its derivatives."
            ),
            limits="`strict`, `maxParameterRatio`",
            lines=_fit,
        ),
        Output(
            name="every Cox model",
            content=(
                "The client sends sums of the follow-up times, and flags such as whether events recur or a group "
                "is too small for a curve. With `strata(.site)`, the fit and its tests need only sums over all "
                "rows, and no event times."
            ),
            limits="`strict`",
            lines=_follow_up,
        ),
        Output(
            name="Kaplan-Meier curves and the log-rank test, also with `strata(.site)`",
            content=(
                "The client sends the times of events. For each time, it sends the numbers of events and of rows "
                "at risk by group."
            ),
            limits=(
                "This needs `allowEventTimes`, or [a wide `timeGrid`](what-leaves.md#survival-analysis). "
                "With neither setting, the report has no curves. The site refuses a job whose grid is too fine."
            ),
            lines=_curves,
        ),
        Output(
            name="a Cox model without `strata(.site)`",
            content=(
                "The client sends the times of events. For each time, it sends the number of events, and sums of "
                "the model's columns over the rows at risk and over tied events."
            ),
            limits="This needs `allowEventTimes`, or a wide `timeGrid`. Otherwise the site refuses the job.",
            lines=_sums_by_time,
        ),
        Output(
            name="estimates by site",
            content=(
                "The client sends the effect of `by` at your site, with its standard error. **Secure aggregation "
                "does not hide it.**"
            ),
            limits="`allowSiteEstimates`, `minCell`",
            lines=_site_estimate,
        ),
        *METHOD_OUTPUTS,
    ),
)
