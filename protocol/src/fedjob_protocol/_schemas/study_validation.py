"""The parameter ``validation`` of a study, and its stored result: how well a model predicts at the sites.

*Discrimination* tells whether patients with the event get higher risks than others. *Calibration* tells whether the
risks are right. Counts are true here, and the report hides small ones.
"""

from typing import Annotated, Final, Literal, Self, TypeAlias

from pydantic import Field, model_validator

from fedjob_protocol._tables.fit import MAX_PARAMETERS
from fedjob_protocol.wire import Answer, Line, Message, Number

APPARENT: Final = "Apparent"
EXTERNAL: Final = "External"
LEAVE_SITE_OUT: Final = "LeaveSiteOut"
MIN_MASKED_SITES: Final = 4
"""The fewest sites that can be left out in turn under secure aggregation, so that each fit still has three."""

_Coefficient: TypeAlias = Annotated[Number, Field(ge=-1e15, le=1e15)]
_Survival: TypeAlias = Annotated[Number, Field(gt=0, lt=1)]


class Validation(Message):
    """The model whose predictions are compared with the sites' outcomes."""

    method: Literal["Apparent", "External", "LeaveSiteOut"] = EXTERNAL
    """The model of this study, the one with the given `coefficients`, or for each site that of all other sites."""
    coefficients: Annotated[dict[Line, _Coefficient], Field(max_length=4 * MAX_PARAMETERS)] = Field(default={})
    """The coefficients of the formula's terms in a published or earlier model, by names such as `stage=II`."""
    survival: Annotated[tuple[_Survival, ...], Field(max_length=20)] = ()
    """For such a Cox model: the survival at each of `times` of a patient whose linear predictor is 0."""

    @model_validator(mode="before")
    @classmethod
    def _spelt_out(cls, value: object) -> object:
        return spelt_out(value)

    @model_validator(mode="after")
    def _consistent(self) -> Self:
        if self.method == EXTERNAL and not self.coefficients:
            raise ValueError(f"give the coefficients of a model, or the method {APPARENT} or {LEAVE_SITE_OUT}")
        if self.method != EXTERNAL and (self.coefficients or self.survival):
            raise ValueError(f"the method {self.method} fits its own model; remove it, or coefficients and survival")
        return self


def spelt_out(value: object) -> object:
    """Return the short forms of ``validation`` as a manifest has them: a method's name, and a single survival."""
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


class Performance(Answer):
    """The performance at all sites or at one, for a Cox model at one time."""

    client: int | None = None
    time: float | None = None
    total: RiskGroup | None = None
    measures: tuple[Measure, ...] = ()
    groups: tuple[RiskGroup, ...] = ()
    """The groups of the calibration plot, from the lowest predictions up."""
    reason: Line | None = None
    """Why there are no figures."""
