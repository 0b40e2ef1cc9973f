"""The messages by which a study compares its outcomes, and the rows that lack them, between arms and between sites.

A study may have several models. All counts are of patients, and are rounded down to multiples of the site's
``minCell``.
"""

from typing import Annotated, Final

from pydantic import Field

from fedjob_protocol._tables.summary import Count
from fedjob_protocol.wire import Answer, Line, Message
from fedjob_workloads._studies.schemas.plan import MAX_MODELS

MAX_ARMS: Final = 20
MANY_GAPS: Final = 0.25
"""The share of gaps that a study, or a site beyond chance, may have without a warning."""


class Arm(Message):
    """One level of a variable."""

    variable: Line
    """The variable's key, its normalised text."""
    level: Line


class AskedOutcome(Message):
    """The outcome of one model."""

    model: Line
    """The model's name, which is empty for the main one."""
    arms: Annotated[tuple[Arm, ...], Field(max_length=MAX_ARMS)] = ()
    values: Annotated[tuple[Line, ...], Field(max_length=MAX_ARMS)] = ()
    """The keys of the levels of the outcome's column, which the survey has found."""


class AskedOutcomes(Message):
    """The question. A site answers only for the models and the variables of its own copy of the study."""

    outcomes: Annotated[tuple[AskedOutcome, ...], Field(max_length=MAX_MODELS + 1)] = ()


class OutcomeCounts(Answer):
    """A site's answer."""

    entries: dict[Line, Count]
    """The rounded counts and the flags that are not 0, by their names."""
    analysed: Count
    blinded: tuple[Line, ...] = Field(default=(), exclude=True)
    """Under masks: the counts of the models for which the site has no rows."""
