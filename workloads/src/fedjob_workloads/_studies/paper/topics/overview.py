"""Declare `fedjob.Report.overview`. It spans the models of a plan, so `paper.overview` writes it after all passages."""

from typing import Final

from fedjob_protocol.wire import Answer
from fedjob_workloads._studies.paper.document import Place
from fedjob_workloads._studies.paper.topic import RecordList, Topic


class ModelEffect(Answer):
    """An effect of the exposure in one model."""

    model: str | None
    """The model's name; `None` for the main one."""
    outcome: str | None = None
    """The outcome, as the page labels it."""
    rows: int | None = None
    """The analysed rows, unless they are hidden."""
    events: int | None = None
    """The events, unless they are hidden."""
    contrast: str | None = None
    """The exposure and the values that are compared, as the page labels them."""
    condition: str | None = None
    """The group to which an interaction limits the estimate."""
    estimand: str | None = None
    """The patients whom a weighted or standardised effect describes: `ATE`, `ATT` or `ATO`."""
    is_refitted: bool = False
    """True if the model validates given coefficients. The estimate is then from the sites' rows, and not given."""
    measure: str | None = None
    """The meaning of the estimate, such as `hazard ratio` or `risk difference`."""
    estimate: float | None = None
    """The difference or the ratio itself, not its logarithm."""
    low: float | None = None
    """The lower limit of the 95 % confidence interval."""
    high: float | None = None
    """The upper limit of the 95 % confidence interval."""
    p: float | None = None
    """The two-sided p value."""
    reason: str | None = None
    """The reason why the model or this estimate failed."""


OVERVIEW: Final = RecordList(
    "overview",
    ModelEffect,
    "With `models`: a record for each effect of the exposure in each model.",
    keys=("model", "contrast", "measure"),
)
TOPIC: Final = Topic(place=Place.OVERVIEW, lists=(OVERVIEW,))
