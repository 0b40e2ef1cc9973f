"""The tables, curves and texts that `Algorithm.report` returns.

The aggregator stores them in the record of a round, and the job's report shows them. The field ``kind`` tells them
apart in JSON. A `WorkloadResult` has a format of its own, which only its workload reads.
"""

import math
from typing import Annotated, Any, Final, Literal, Self, TypeAlias

from pydantic import BeforeValidator, ConfigDict, Field, SerializeAsAny, model_validator

from fedjob_protocol.wire import Answer, Line, Lines, Name, ShortText

MAX_RESULT_BYTES: Final = 512 << 10
"""The limit for all results of one step as JSON. Records are sent whole to the operator and to standby aggregators."""


def _plain(value: Any) -> Any:
    """Convert a number of NumPy to one of Python. JSON has no NaN or infinity, so such a cell is empty."""
    if hasattr(value, "item"):
        value = value.item()
    if isinstance(value, float) and not math.isfinite(value):
        return None
    return value


Cell: TypeAlias = Annotated[bool | int | float | ShortText | None, BeforeValidator(_plain)]


class Table(Answer):
    """A table in the report. A cell is a number, a text or ``None``; a number that is not finite becomes ``None``."""

    kind: Literal["Table"] = "Table"
    title: Name
    columns: tuple[ShortText, ...] = Field(min_length=1)
    rows: tuple[tuple[Cell, ...], ...]

    @model_validator(mode="after")
    def _rectangular(self) -> Self:
        if wrong_lengths := {len(row) for row in self.rows} - {len(self.columns)}:
            raise ValueError(f"a row has {min(wrong_lengths)} cells, but there are {len(self.columns)} columns")
        return self


class Curve(Answer):
    """A plot in the report."""

    kind: Literal["Curve"] = "Curve"
    title: Name
    x_label: ShortText = ""
    y_label: ShortText = ""
    lines: dict[ShortText, tuple[tuple[float, float], ...]]
    """The points (x, y) of each line, by its name."""


class Text(Answer):
    """A paragraph in the report."""

    kind: Literal["Text"] = "Text"
    title: Name
    text: Lines


class WorkloadResult(Answer):
    """The result of a workload, which subclasses this. The engine stores and forwards the other fields unread."""

    model_config = ConfigDict(extra="allow")

    kind: Literal["Study"] = "Study"
    title: Line = "Study"


Result: TypeAlias = Annotated[Table | Curve | Text | SerializeAsAny[WorkloadResult], Field(discriminator="kind")]
