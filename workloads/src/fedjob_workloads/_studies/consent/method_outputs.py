"""The figures that a site sends only if a study has a further setting, such as ``propensity``.

As in `outputs`, each has its row in the manual, and consists of some kinds of sums from `sent`.
"""

from typing import Final

from fedjob_protocol._policy.output import Output
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.facts import StudyAtSite
from fedjob_workloads._studies.consent.sum_kinds import lines_of

METHOD_OUTPUTS: Final[tuple[Output[StudyAtSite], ...]] = (
    Output(
        name="each further model of a plan",
        content=(
            "The client sends the same figures for that model's rows. Of Table 1, it sends the outcome by group. "
            "Outside a project, masks do not hide the site's number of complete rows for each model."
        ),
        limits="Every model has to pass the rules, and [the models are compared](disclosure.md).",
        lines=lines_of(sent.further_model),
    ),
    Output(
        name="`model: negbin`",
        content="The client also sends the log-likelihood of the dispersion, with its derivatives.",
        limits="the rules on formulas",
        lines=lines_of(sent.dispersion),
    ),
    Output(
        name="`effect`",
        content=(
            "The client sets the treatment in all rows, and sends sums of the columns, of the predictions and of "
            "their derivatives. It does so for all rows, and for each level of a factor that interacts with the "
            "treatment. With `strata(.site)`, it predicts with its own intercept, and adds its share of the errors."
        ),
        limits="The rules on formulas apply. Risks from a Cox model need `allowEventTimes` or a wide `timeGrid`.",
        lines=lines_of(sent.effect, sent.own_intercept, sent.adjusted_curves),
    ),
    Output(
        name="`propensity`",
        content=(
            "The client takes part in the treatment's logistic model. For each arm, it sends sums and squares of the "
            "weights and of that model's columns, their weighted sums, and a histogram of the propensity. The sums "
            "of the fit and of the curves are weighted, and the errors need their derivatives."
        ),
        limits=(
            "Each arm needs [an effective size](disclosure.md) of `minCell`. The histogram "
            "needs [consent to small groups](what-leaves.md#groups-by-score)."
        ),
        lines=lines_of(sent.weights, sent.balance, sent.weighted_errors, sent.overlap, sent.weights_by_time),
    ),
    Output(
        name="`competing`, `times`, `periods`, `model: finegray`",
        content=(
            "The client sends the figures of a Cox model for the competing event too, **the times of censoring**, "
            "the rows at risk at the stated times, and the treatment's sums in each period."
        ),
        limits="Sums by time need `allowEventTimes` or a wide `timeGrid`. `minCell` applies to causes and periods.",
        lines=lines_of(sent.competing_event, sent.exits, sent.fine_gray, sent.periods),
    ),
    Output(
        name="`validation`",
        content=(
            "The client sends sums of predictions, outcomes and squared errors, also in groups of similar risks; "
            "counts of ordered pairs; and the steps of a regression on the predictions. **With `LeaveSiteOut`, "
            "secure aggregation does not hide your sums.**"
        ),
        limits=(
            "`minCell` applies. The groups need [consent to small groups](what-leaves.md#groups-by-score). "
            "`LeaveSiteOut` needs `allowSiteEstimates`."
        ),
        lines=lines_of(sent.validation, sent.risk_groups, sent.at_some_sites),
    ),
)
