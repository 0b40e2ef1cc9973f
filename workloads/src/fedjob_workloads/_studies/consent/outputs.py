"""Everything that a study sends from a site, besides the survey.

Each output has its row in the manual, and consists of some kinds of sums, which `sent` words for one study. The consent
screen, ``fedjob-client check`` and the audit log print those lines. A kind that no output has is never sent.
"""

from typing import Final

from fedjob_protocol._policy.output import Output, OutputGroup
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.facts import StudyAtSite
from fedjob_workloads._studies.consent.method_outputs import METHOD_OUTPUTS
from fedjob_workloads._studies.consent.sum_kinds import lines_of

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
            lines=lines_of(sent.input_codes, sent.input_quartiles, sent.input_flags),
        ),
        Output(
            name="[a study's outcomes](../studies/survey.md#missing-outcomes)",
            content=(
                "For each arm, the client sends the number of patients in the subset, and of those without an "
                "outcome. It also sends flags for many missing outcomes, and for whether the event, the competing "
                "event and censoring are frequent or absent, and each common value of the outcome that counts as no "
                "event. In a project it sends only flags, for the whole cohort."
            ),
            limits="Each count is rounded down to a multiple of `minCell`, and the flags follow from such counts.",
            lines=lines_of(sent.outcome_comparison),
        ),
        Output(
            name="round 1",
            content=(
                "The client sends the numbers of rows that are offered, in the subset, complete, and in each "
                "category, and the number with a missing or undefined value in each variable. It also sends the "
                "kinds of the variables, whether the words in the formula are common values, and your consents."
            ),
            limits=(
                "[Rules on formulas](disclosure.md#formulas-and-subsets) apply. The numbers of missing values and of "
                "excluded rows are exact."
            ),
            lines=lines_of(sent.counts, sent.flags),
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
            lines=lines_of(sent.table_one, sent.quartiles),
        ),
        Output(
            name="each step of a fit",
            content=(
                "The client sends sums and squares of the model's columns, and the log-likelihood, the score and "
                "the information matrix of the formula and of its smaller models. For robust standard errors, it "
                "sends the products of the scores and the number of clusters. For a random intercept, it sends "
                "your likelihood and its derivatives. For a Poisson model, it sends Pearson's statistic."
            ),
            limits="the rules on formulas, `maxParameterRatio`",
            lines=lines_of(sent.before_fit, sent.own_start, sent.fit, sent.robust_errors, sent.random_intercept),
        ),
        Output(
            name="every Cox model",
            content=(
                "The client sends sums of the follow-up times, and flags such as whether events recur or a group "
                "is too small for a curve. With `strata(.site)`, the fit and its tests need only sums over all "
                "rows, and no event times."
            ),
            limits="the rules on formulas",
            lines=lines_of(sent.follow_up, sent.log_rank_within_sites),
        ),
        Output(
            name="Kaplan-Meier curves and the log-rank test, also with `strata(.site)`",
            content=(
                "The client sends the times of events. For each time, it sends the numbers of events and of rows "
                "at risk by group."
            ),
            limits=(
                "This needs `allowEventTimes`, or [a wide `timeGrid`](what-leaves.md#survival-analysis). "
                "With neither setting, the report has no curves. "
                "If the grid is too fine, the site withholds the curves, or refuses a model that needs them."
            ),
            lines=lines_of(sent.curves),
        ),
        Output(
            name="a Cox model without `strata(.site)`",
            content=(
                "The client sends the times of events. For each time, it sends the number of events, and sums of "
                "the model's columns over the rows at risk and over tied events."
            ),
            limits="This needs `allowEventTimes`, or a wide `timeGrid`. Otherwise the site refuses the job.",
            lines=lines_of(sent.by_time),
        ),
        Output(
            name="estimates by site",
            content=(
                "The client sends the effect of `by` at your site, with its standard error. **Secure aggregation "
                "does not hide it.**"
            ),
            limits="`allowSiteEstimates`, `minCell`",
            lines=lines_of(sent.site_estimate),
        ),
        *METHOD_OUTPUTS,
    ),
)
