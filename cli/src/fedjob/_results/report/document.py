"""The content of a report. Small cells are already hidden in it, so no format can show them."""

from datetime import datetime
from typing import Any, Final

from pydantic import Field

from fedjob_protocol.algorithms import Result
from fedjob_protocol.wire import Answer, is_absent

HIDDEN: Final = "hidden, as it would give a small count away"


class Cell(Answer):
    """A count, or a mean with its standard deviation. A cell with neither is hidden."""

    count: int | None = None
    percent: float | None = None
    mean: float | None = None
    standard_deviation: float | None = None
    is_partial: bool = False
    """True for a total that leaves out the sites whose cell is hidden."""


class Row(Answer):
    """A line of a table by site."""

    name: str
    sites: dict[str, Cell]
    overall: Cell
    decimals: int = Field(default=0, exclude=True)


class Variable(Answer):
    """A column of the files in Table 1."""

    name: str
    numbers: Row | None = None
    levels: tuple[Row, ...] = ()
    missing: Row


class Coefficient(Answer):
    """An estimate on the scale of the linear predictor; only Newton gives the other figures."""

    term: str
    estimate: float | None = None
    standard_error: float | None = None
    low: float | None = None
    high: float | None = None
    p: float | None = None
    reason: str | None = Field(default=None, exclude_if=is_absent)
    """The reason why there is no estimate."""
    column: str | None = Field(default=None, exclude=True)
    """``None`` for the intercept."""
    contrast: str = Field(default="", exclude=True)


class Metrics(Answer):
    """Metrics of the final model; hidden ones are absent."""

    measured_on: str
    overall: dict[str, float]
    sites: dict[str, dict[str, float]]


class RocPoint(Answer):
    """The result of one threshold."""

    specificity: float
    sensitivity: float


class RiskGroup(Answer):
    """Rows with similar predictions."""

    rows: int
    predicted: float
    observed: float


class Report(Answer):
    """The results of a complete job. Parts that do not apply are empty."""

    job: str
    title: str
    finished_at: datetime
    round: int
    digest: str
    min_cell: int
    rows: tuple[Row, ...]
    """Training rows, then those that are held out or left out."""
    table1: tuple[Variable, ...]
    ratio: str | None
    """Name of the exponential of a coefficient, if it has a meaning."""
    coefficients: tuple[Coefficient, ...]
    caveats: tuple[str, ...]
    """Limits of the coefficients."""
    metrics: Metrics
    roc: tuple[RocPoint, ...]
    calibration: tuple[RiskGroup, ...]
    warnings: tuple[str, ...]
    notes: tuple[str, ...]
    methods: str
    site_count: int = Field(default=0, exclude=True)
    privacy: dict[str, Any] | None = Field(default=None, exclude_if=is_absent)
    omissions: tuple[str, ...] | None = Field(default=None, exclude_if=is_absent)
    """The parts that privacy rules out."""
    results: tuple[Result, ...] | None = Field(default=None, exclude_if=is_absent)
    """Those of the algorithm, which decides alone what they show."""
    predictor: str = Field(default="", exclude=True)
    """The scale of the intercept, if it is not that of the outcome."""
    has_model: bool = Field(default=True, exclude=True)
