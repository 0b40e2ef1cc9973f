"""The parameter ``validation`` of a study, and its stored result: how well a model predicts at the sites.

*Discrimination* tells whether patients with the event get higher risks than others. *Calibration* tells whether the
risks are right. Counts are true here, and the report hides small ones.
"""

from collections.abc import Sequence
from typing import Annotated, Any, Final, Literal, Self, TypeAlias, cast

from pydantic import Field, model_validator

from fedjob_protocol._tables.fit import MAX_PARAMETERS
from fedjob_protocol.wire import Answer, Line, Message, Number
from fedjob_workloads._studies.schemas.earlier_model import as_published

APPARENT: Final = "Apparent"
EXTERNAL: Final = "External"
LEAVE_SITE_OUT: Final = "LeaveSiteOut"
MIN_MASKED_SITES: Final = 4
"""The fewest sites that can be left out in turn under secure aggregation, so that each fit still has three."""

_Coefficient: TypeAlias = Annotated[Number, Field(ge=-1e15, le=1e15)]
_Texts: TypeAlias = Annotated[tuple[Line, ...], Field(max_length=1000)]
_Survival: TypeAlias = Annotated[Number, Field(gt=0, lt=1)]


class EarlierModel(Message):
    """The definitions of an earlier report's model, which the study that validates it has to share."""

    model: Line
    """The kind of regression."""
    outcome: Line
    """The column or expression that it predicts."""
    events: _Texts = ()
    """The values of the outcome that count as the event."""
    variables: _Texts = ()
    """The expressions in its terms."""
    offsets: _Texts = ()
    """The expressions in its offsets."""
    times: Annotated[tuple[Number, ...], Field(max_length=20)] = ()
    """The times of `survival`."""


class Validation(Message):
    """The model whose predictions are compared with the sites' outcomes."""

    method: Literal["Apparent", "External", "LeaveSiteOut"] = EXTERNAL
    """The model of this study, the one with the given `coefficients`, or for each site that of all other sites."""
    coefficients: Annotated[dict[Line, _Coefficient], Field(max_length=4 * MAX_PARAMETERS)] = Field(default={})
    """The coefficients of the formula's terms in a published or earlier model, by names such as `stage=II`."""
    survival: Annotated[tuple[_Survival, ...], Field(max_length=20)] = ()
    """For such a Cox model: the survival at each of `times` of a patient whose linear predictor is 0."""
    source: EarlierModel | None = None
    """Written by `fedjob.fit` if the coefficients come from a report."""

    def survival_by_time(self, times: Sequence[float]) -> dict[float, float]:
        """Return the given baseline survival at each of a study's ``times``."""
        given = dict(zip(self.source.times if self.source else times, self.survival, strict=True))
        return {time: given[time] for time in times}

    @model_validator(mode="before")
    @classmethod
    def _spelt_out(cls, value: object) -> object:
        return spelt_out(value)

    @model_validator(mode="after")
    def _consistent(self) -> Self:
        if self.method == EXTERNAL and not self.coefficients:
            raise ValueError(f"give the coefficients of a model, or the method {APPARENT} or {LEAVE_SITE_OUT}")
        if self.method != EXTERNAL and (self.coefficients or self.survival or self.source):
            raise ValueError(f"the method {self.method} fits its own model; remove it, or coefficients and survival")
        return self


def spelt_out(value: object) -> object:
    """Return ``validation`` as a manifest has it, given a method's name, a report, its JSON, or a single survival.

    Raises:
        ValueError: If the model of a report cannot be validated.
    """
    if hasattr(value, "to_dict"):
        value = value.to_dict()
    is_report = isinstance(value, dict) and "digest" in value
    if is_report:
        return as_published(cast("dict[str, Any]", value))
    if isinstance(value, str):
        methods = {method.lower(): method for method in (APPARENT, EXTERNAL, LEAVE_SITE_OUT)}
        letters = "".join(filter(str.isalpha, value.lower()))
        return {"method": methods.get(letters, value)}
    if isinstance(value, dict) and isinstance(value.get("survival"), int | float):
        return {**value, "survival": [value["survival"]]}
    return value


MeasureName: TypeAlias = Literal[
    "auc",
    "aucWithinSites",
    "concordance",
    "concordanceWithinSites",
    "brier",
    "scaledBrier",
    "meanSquaredError",
    "rSquared",
    "observed",
    "expected",
    "observedOverExpected",
    "intercept",
    "slope",
]


class Measure(Answer):
    """One figure of a model's performance, or the reason why there is none."""

    name: MeasureName
    estimate: float | None = None
    standard_error: float | None = None
    is_exact: bool = True
    """False if pairs of patients from different sites were compared by rounded risks."""
    reason: Line | None = None


class RiskGroup(Answer):
    """The sums of the rows with similar predictions. A row's weight is 1, unless it allows for censoring."""

    rows: float
    events: float
    others: float
    """The rows that are known to be without the event."""
    predicted: float
    weights: float
    squared_weights: float
    outcomes: float
    squared_outcomes: float


class RecalibratedRisk(Answer):
    """A point of the calibration curve."""

    predicted: float
    """A prediction of the validated model, for a Cox model at the last of `times`."""
    observed: float
    """The risk or mean at that prediction, from a regression of the outcome on the linear predictor."""
    low: float | None = None
    """The lower limit of the 95 % confidence interval; `None` for a Cox model."""
    high: float | None = None
    """The upper limit."""


class Performance(Answer):
    """The performance at all sites or at one, for a Cox model at one time."""

    client: int | None = None
    time: float | None = None
    total: RiskGroup | None = None
    measures: tuple[Measure, ...] = ()
    groups: tuple[RiskGroup, ...] = ()
    """The groups of the calibration plot, from the lowest predictions up."""
    curve: tuple[RecalibratedRisk, ...] = ()
    """The calibration curve, if the sites send no groups."""
    reason: Line | None = None
    """Why there are no figures."""
