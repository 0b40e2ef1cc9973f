"""Messages of ``training.localBaseline``: a site's comparison of the federated model with the one it trained alone.

The operator sends `BaselineConfig` to the clients. Each returns a `Baseline` with its evaluation, which the round's
record keeps for the report. The figures describe a site's own patients, so `coarsened` hides small counts before they
leave.
"""

from collections.abc import Sequence
from typing import Annotated, Final, Generic, Self, TypeAlias, TypeVar

from pydantic import Field, model_validator

from fedjob_protocol.wire import MAX_METRIC_NAME, Answer, Line, Message, RoundNumber, ShortText, is_absent

MAX_COMPARED_METRICS: Final = 8
MAX_CLASSES: Final = 20
"""The most classes in a confusion matrix."""
MAX_ROC_STEPS: Final = 25
MAX_DETAILED_CLIENTS: Final = 32
"""Only the clients with a lower index have confusion matrices and ROC curves, which every round's record holds."""
CONFUSION: Final = "confusion"
ROC: Final = "roc"
"""The names by which ``report.metrics`` of a policy allows these figures."""

Value = Annotated[float, Field(ge=-1e100, le=1e100)]
Share = Annotated[float, Field(ge=0, le=1)]
Count = Annotated[int, Field(ge=0, le=2**53)]
Interval: TypeAlias = tuple[Value, Value]
Confusion = Annotated[
    tuple[Annotated[tuple[Count | None, ...], Field(max_length=MAX_CLASSES)], ...], Field(max_length=MAX_CLASSES)
]
"""Examples by their class, then by the predicted one, as `coarsened` leaves them."""
Roc = Annotated[tuple[tuple[Share, Share], ...], Field(max_length=MAX_ROC_STEPS + 1)]
"""The shares of false and of true positives at some thresholds."""
Figure = TypeVar("Figure")


class Goal(Message):
    """The job's objective, as the clients name its metric."""

    metric: ShortText
    is_higher_better: bool


class BaselineConfig(Message):
    """Settings of the training alone."""

    has_origin: bool = Field(default=False, exclude_if=is_absent)
    """True if the job begins with an existing model, which a client cannot create from the seed."""
    ridge: float = Field(default=0.0, ge=0, le=1e12)
    """The ridge penalty of the strategy Newton."""
    goal: Goal | None = Field(default=None, exclude_if=is_absent)
    """The job's objective. It is set with secure sums, where each site judges its comparison itself."""


class ComparedMetric(Answer):
    """One metric of both models on the same examples. The intervals have 95 %."""

    federated: Value
    alone: Value
    federated_interval: Interval | None = Field(default=None, exclude_if=is_absent)
    alone_interval: Interval | None = Field(default=None, exclude_if=is_absent)
    difference_interval: Interval | None = Field(default=None, exclude_if=is_absent)
    """The interval of the federated model's metric less that of the model trained alone."""


class OfBoth(Answer, Generic[Figure]):
    """A figure of each model."""

    federated: Figure
    alone: Figure


class Confusions(OfBoth[Confusion]):
    """The confusion matrices of both models, with a row for each true class."""

    min_cell: int = Field(ge=1, le=2**31)
    """The limit below which a count is too small to show."""

    @model_validator(mode="after")
    def _square(self) -> Self:
        size = len(self.federated)
        rows = (*self.federated, *self.alone)
        is_square = all(len(row) == size for row in rows)
        if len(self.alone) != size or not is_square:
            raise ValueError("the confusion matrices must be square, and of one size")
        return self


class Rocs(OfBoth[Roc]):
    """The ROC curves of both models, as shares of false and true positives."""

    min_cell: int = Field(ge=1, le=2**31)
    """A step has no example of a class, or at least this many."""


class Baseline(Answer):
    """One client's comparison on its held-out examples."""

    rounds: RoundNumber = 0
    """Number of rounds in which it has trained alone."""
    metrics: dict[Annotated[Line, Field(max_length=MAX_METRIC_NAME)], ComparedMetric] = Field(
        default={}, max_length=MAX_COMPARED_METRICS
    )
    confusion: Confusions | None = Field(default=None, exclude_if=is_absent)
    roc: Rocs | None = Field(default=None, exclude_if=is_absent)
    problem: ShortText | None = Field(default=None, exclude_if=is_absent)
    """The reason why there are no metrics."""

    def of_client(self, index: int) -> Self:
        """Return the part that a round's record keeps for the client with this index."""
        if index < MAX_DETAILED_CLIENTS:
            return self
        return self.model_copy(update={"confusion": None, "roc": None})


def coarsened(counts: Sequence[Sequence[int | None]], least: int) -> tuple[tuple[int | None, ...], ...]:
    """Hide the counts below ``least``, with the zeros, and round the others to its multiples.

    Exact large counts would give the small ones away beside a total or an accuracy. With ``least=5``, the row
    (23, 2) becomes (25, None).
    """
    if least == 1:
        return tuple(map(tuple, counts))

    def coarsen(count: int | None) -> int | None:
        if count is None or count < least:
            return None
        return (count + least // 2) // least * least

    return tuple(tuple(map(coarsen, row)) for row in counts)
