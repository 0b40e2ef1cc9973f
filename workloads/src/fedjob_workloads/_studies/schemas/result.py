"""The results of a study, as the aggregator writes them into the round log.

`StudyResult`, at the end, is the whole; reports and the Python API read it. Counts are true here, and the report hides
small ones. Columns and their levels appear as keys, and sites as `site_level`. The report replaces both by the names
that the sites use.

``by`` is the study's parameter for the column whose groups are compared, such as the treatment. A coefficient is
*aliased* if its column follows from others.
"""

from collections.abc import Iterable, Sequence
from typing import Literal

from pydantic import ConfigDict, Field

from fedjob_protocol._tables.fit import HypothesisTest
from fedjob_protocol._tables.preparation import INTERCEPT
from fedjob_protocol.algorithms._results import Result, WorkloadResult
from fedjob_protocol.wire import Answer, Line, is_absent
from fedjob_workloads._studies.schemas.effects import Covariance, Spline, TreatmentEffects
from fedjob_workloads._studies.schemas.equation import Equation
from fedjob_workloads._studies.schemas.plan import in_model
from fedjob_workloads._studies.schemas.propensity import Propensity
from fedjob_workloads._studies.schemas.survival import CompetingRisks, PeriodModel, SurvivalSummary
from fedjob_workloads._studies.schemas.validation import Performance
from fedjob_workloads._tables.schemas.estimates import Effect, Part


def term_name(parts: Sequence[Part]) -> str:
    """Return the name of a coefficient, such as ``arm=b:age``."""
    return ":".join(map(_part_name, parts)) or INTERCEPT


def _part_name(part: Part) -> str:
    name = part.variable
    if part.basis:
        name += str(part.basis)
    if part.level is not None:
        name += f"={part.level}"
    return name


class Coefficient(Answer):
    """A column of the model."""

    parts: tuple[Part, ...]
    """Empty for the intercept."""
    adjusted: Effect
    crude: Effect | None = None
    """From the same rows, with this term alone beside offsets, strata and a random intercept."""
    within_sites: Effect | None = None
    """The effect in a model with a baseline for each site, if the formula has none."""


class Regression(Answer):
    """The fitted model."""

    coefficients: tuple[Coefficient, ...]
    errors: Literal["Model", "Robust", "Clustered"]
    clusters: int | None = None
    deviance: float | None = None
    """As R gives it: for cox, ordinal and mixed models, -2 times the (restricted) log-likelihood."""
    null_deviance: float | None = None
    parameters: int
    """The number of parameters that are not aliased."""
    residual_deviation: float | None = None
    site_deviation: float | None = None
    """The standard deviation of the random intercepts."""
    theta: Effect | None = Field(default=None, exclude_if=is_absent)
    """In a negative binomial model, a count with the mean m has the variance m + m² / theta."""
    thresholds: dict[Line, Effect] = Field(default={})
    """The thresholds of an ordinal model, by names such as ``1|2``."""
    tests: tuple[HypothesisTest, ...] = ()
    """A test of each term that has several columns or is an interaction, unless a higher term contains it."""


class Flow(Answer):
    """The rows of all sites. Those that each site has analysed are in the records of the rounds."""

    offered: int
    eligible: int
    """The number of rows in the subset."""
    analysed: int
    missing: dict[Line, int]
    """By variable: the eligible rows in which it is missing. A row may count several times."""
    joins_exclusions: bool = Field(default=False, exclude_if=is_absent)
    """True if a project withholds the size of the subset. All offered rows then count as `eligible`."""
    uncounted: tuple[Line, ...] | None = Field(default=None, exclude_if=is_absent)
    """The variables whose numbers of missing values a project withholds."""
    sites: int | None = Field(default=None, exclude_if=is_absent)
    """The number of sites with analysed rows, in a project or a plan, whose records do not show it."""
    by_client: tuple[int, ...] | None = Field(default=None, exclude_if=is_absent)
    """The analysed rows by the index of the client, in a plan that a release up to 0.5.0 has stored."""


class Summary(Answer):
    """A variable in one group of rows."""

    missing: int = 0
    counts: tuple[int, ...] = ()
    """The number of rows with each of `Characteristic.levels`."""
    mean: float | None = None
    standard_deviation: float | None = None
    quartiles: tuple[float, float, float] | None = None
    """As R's ``quantile`` gives them."""


class Characteristic(Answer):
    """A variable in Table 1."""

    variable: Line
    column: Line | None = None
    role: Literal["Baseline", "Outcome", "Time"] = "Baseline"
    levels: tuple[Line, ...] = ()
    overall: Summary
    groups: tuple[Summary, ...] = ()
    """A summary for each of `TableOne.groups`; empty if a site withholds them."""
    standardised_difference: float | None = None


class Group(Answer):
    """The rows with one level of ``by``."""

    level: Line
    rows: int
    events: int | None = None


class TableOne(Answer):
    """Table 1, of the analysed rows. Those with a missing value in ``by`` are in no group."""

    events: int | None = None
    groups: tuple[Group, ...] = ()
    characteristics: tuple[Characteristic, ...] = ()


class SurvivalPoint(Answer):
    """A Kaplan-Meier curve from one time on."""

    time: float
    survival: float
    standard_error: float | None = None
    """Greenwood's, or a robust one if the rows have weights. Clustered rows without weights have none."""
    low: float | None = None
    high: float | None = None
    at_risk: int
    events: int
    """Since the previous point."""


class SurvivalCurve(Answer):
    """The survival of one group."""

    group: Line | None
    """A level of ``by``; ``None`` for all rows."""
    events: int
    time_at_risk: float
    median: float | None = None
    median_low: float | None = None
    median_high: float | None = None
    points: tuple[SurvivalPoint, ...]
    at_risk: tuple[int, ...] = ()
    """At `Survival.ticks`."""


class Survival(Answer):
    """Curves and tests of a time to an event."""

    curves: tuple[SurvivalCurve, ...] = ()
    ticks: tuple[float, ...] = ()
    """Round times from 0, for the axis and the numbers at risk."""
    log_rank: HypothesisTest | None = None
    proportional_hazards: tuple[HypothesisTest, ...] = ()
    """A test of proportional hazards for each term, and last for all terms together."""


class SiteEffect(Answer):
    """The estimate from one site's rows."""

    client: int
    effect: Effect


class Heterogeneity(Answer):
    """One coefficient of ``by`` across the sites."""

    parts: tuple[Part, ...]
    sites: tuple[SiteEffect, ...]
    common: Effect | None = None
    """The mean with inverse variances as weights."""
    random: Effect | None = None
    """The mean of DerSimonian and Laird."""
    test: HypothesisTest | None = None
    i_squared: float | None = None
    tau_squared: float | None = None


class PlannedModel(Answer):
    """A further model of a plan, with its results or the reason why it has none."""

    name: Line
    result: "StudyResult | None" = None
    reason: Line | None = None


class StudyResult(WorkloadResult):
    """All results of a study."""

    model_config = ConfigDict(extra="ignore")

    kind: Literal["Study"] = "Study"
    title: Line = "Study"
    version: Line
    """The version of the aggregator that computed the results."""
    model: Line
    outcome: Part
    events: tuple[Line, ...] = ()
    """The values of the outcome that count as the event."""
    other_levels: tuple[Line, ...] = ()
    """The values of the outcome that are not the event; for an ordinal model, all values in order."""
    worded: tuple[Line, ...] | None = Field(default=None, exclude_if=is_absent)
    """The variables whose files say no and yes for 0 and 1, in a model without a Table 1 that tells this."""
    flow: Flow
    regression: Regression | None = None
    baseline: TableOne | None = None
    survival: Survival | None = None
    survival_summary: SurvivalSummary | None = Field(default=None, exclude_if=is_absent)
    periods: PeriodModel | None = Field(default=None, exclude_if=is_absent)
    competing: CompetingRisks | None = Field(default=None, exclude_if=is_absent)
    heterogeneity: tuple[Heterogeneity, ...] = ()
    equation: Equation | None = Field(default=None, exclude_if=is_absent)
    validation: tuple[Performance, ...] | None = Field(default=None, exclude_if=is_absent)
    effects: TreatmentEffects | None = Field(default=None, exclude_if=is_absent)
    splines: tuple[Spline, ...] | None = Field(default=None, exclude_if=is_absent)
    covariance: Covariance | None = Field(default=None, exclude_if=is_absent)
    propensity: Propensity | None = Field(default=None, exclude_if=is_absent)
    warnings: tuple[Line, ...] = ()
    notes: tuple[Line, ...] = ()
    """Limits of the results, such as the parts that a site's policy rules out."""
    models: tuple[PlannedModel, ...] | None = Field(default=None, exclude_if=is_absent)
    """The further models of a plan, in its order. The other fields describe the main model."""
    failure: Line | None = Field(default=None, exclude_if=is_absent)
    """The reason why the main model of a plan failed. It keeps its flow, and the sections that were finished."""


def study_result_in(results: Iterable[Result | None] | None) -> StudyResult | None:
    """Read the study's result among those of a record, which the engine has kept as plain data."""
    for result in results or ():
        if isinstance(result, StudyResult):  # computed in this process
            return result
        if isinstance(result, WorkloadResult):
            return StudyResult.model_validate(result.model_dump(by_alias=True))
    return None


def all_warnings(result: StudyResult) -> list[str]:
    """Return the failures first, and each warning that a further model does not share with the main one."""
    models = result.models or ()
    lines = [f"the main model has no result: {result.failure}"] if result.failure else []
    lines += [f"model {model.name!r} has no result: {model.reason}" for model in models if model.reason]
    lines += result.warnings
    for model in models:
        if model.result:
            lines += [in_model(model.name, line) for line in model.result.warnings if line not in result.warnings]
    return lines
