"""The figures that a site sends only if a study has a further setting, such as ``propensity``.

As in `outputs`, each has its row in the manual, and a function that words it for one model.
"""

from collections.abc import Iterator
from typing import Final

from fedjob_protocol._policy.output import Output
from fedjob_protocol._schemas.study_settings import FINE_GRAY, NEGATIVE_BINOMIAL
from fedjob_protocol._schemas.study_validation import LEAVE_SITE_OUT
from fedjob_workloads._studies.consent.facts import StudyAtSite


def _by_score(facts: StudyAtSite, figure: str) -> Iterator[str]:
    """Word a figure that groups the rows by a model's score."""
    if facts.consents.quantiles:
        condition = "" if facts.consents.small_groups else "only by a project's exception, "
        yield f"{condition}{figure}; two similar models can differ by one patient there"


def _further_model(facts: StudyAtSite) -> Iterator[str]:
    if not facts.selection.parameters.has_table_one:
        yield "for each further model: the counts and the sums of a fit on its own rows, and its outcome by group"


def _dispersion(facts: StudyAtSite) -> Iterator[str]:
    if facts.selection.parameters.model == NEGATIVE_BINOMIAL:
        yield "for the dispersion of counts: sums over all rows, but no single count"


def _effects(facts: StudyAtSite) -> Iterator[str]:
    if effect := facts.selection.parameters.effect:
        yield (
            f"for the effect of {effect}: sums of the columns and predictions as if all had the same treatment, "
            "also in the subgroups that the formula names"
        )
        if facts.selection.formula.has_site_intercepts:
            yield "these predictions use this site's own intercept, whose share of their errors is summed too"


def _weights(facts: StudyAtSite) -> Iterator[str]:
    if facts.selection.parameters.propensity is None:
        return
    yield "for the weights: the steps of the treatment's model, and whether a few patients carry an arm's weight"
    yield "for balance: in each arm, the sums and squares of the weights and columns, and the weighted sums"
    yield "for weighted errors: a sum for each pair of a coefficient and a column of either model"
    yield from _by_score(facts, "for overlap: the rows of each arm in ten intervals of the propensity")
    if facts.tells_times:
        yield "at each time, the weights of the events and of the rows at risk"
    if facts.is_survival and facts.consents.event_times:
        yield "with exact times, these can be the weights of single patients"


def _causes_and_times(facts: StudyAtSite) -> Iterator[str]:
    study = facts.selection.parameters
    if study.competing:
        yield "for the competing event: the same figures as for the event"
    if facts.tells_times and (study.times or study.competing):
        when = "step of the time grid" if study.time_grid else "time, which can show single patients"
        yield f"the rows whose follow-up ends, by cause and also by censoring, at each {when}"
    if facts.tells_times and study.model == FINE_GRAY:
        yield "for the model of Fine and Gray: by time, sums of the columns of those with the competing event"
    if study.periods:
        yield "for each period: the events, and the sums of a fit for the treatment's effect in it"


def _validation(facts: StudyAtSite) -> Iterator[str]:
    validation = facts.selection.parameters.validation
    if validation is None:
        return
    yield "for validation: sums of predictions, outcomes and errors, and counts of ordered pairs"
    yield from _by_score(facts, "for calibration and the AUC across sites: the outcomes in groups of similar risks")
    if validation.method == LEAVE_SITE_OUT and facts.consents.site_estimates:
        yield "this site's own validation, and the fits without each site, which masks do not hide"


METHOD_OUTPUTS: Final[tuple[Output[StudyAtSite], ...]] = (
    Output(
        name="each further model of a plan",
        content=(
            "The client sends the same figures for that model's rows. Of Table 1, it sends the outcome by group. "
            "Outside a project, masks do not hide the site's number of complete rows for each model."
        ),
        limits="Every model has to pass the rules, and [the models are compared](disclosure.md).",
        lines=_further_model,
    ),
    Output(
        name="`model: negbin`",
        content="The client also sends the log-likelihood of the dispersion, with its derivatives.",
        limits="`strict`",
        lines=_dispersion,
    ),
    Output(
        name="`effect`",
        content=(
            "The client sets the treatment in all rows, and sends sums of the columns, of the predictions and of "
            "their derivatives. It does so for all rows, and for each level of a factor that interacts with the "
            "treatment. With `strata(.site)`, it predicts with its own intercept, and adds its share of the errors."
        ),
        limits="`strict` applies. Risks from a Cox model need `allowEventTimes` or a wide `timeGrid`.",
        lines=_effects,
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
        lines=_weights,
    ),
    Output(
        name="`competing`, `times`, `periods`, `model: finegray`",
        content=(
            "The client sends the figures of a Cox model for the competing event too, **the times of censoring**, "
            "the rows at risk at the stated times, and the treatment's sums in each period."
        ),
        limits="Sums by time need `allowEventTimes` or a wide `timeGrid`. `minCell` applies to causes and periods.",
        lines=_causes_and_times,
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
        lines=_validation,
    ),
)
