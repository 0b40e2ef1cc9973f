"""All that a site tells about its table. It has no row, no minimum or maximum, and no value that few rows have.

Before round 1, each site answers a `Question` with a `SiteSummary`. The operator compares them in the survey, and
stores a `TableSurvey`.

Sites are compared by keys. A value is *common* at a site if ``min_cell`` patients have it, and otherwise *rare*. The
*dot* in a study's formula, as in ``y ~ .``, stands for all other columns.
"""

from enum import StrEnum
from typing import Annotated, Final, Literal, TypeAlias

from pydantic import Field

from fedjob_protocol._numerics.sums import Fixed
from fedjob_protocol._records.provenance import Provenance, SurveyedProvenance
from fedjob_protocol._tables.clearance import Clearance
from fedjob_protocol.wire import Answer, ClientIndex, Line, Message, Name, Sha256Digest, ShortText, is_absent

TABLE: Final = "table"
"""Name of the data set."""
IMAGES: Final = "images"
TEXTS: Final = "texts"
SURVEYED: Final = (TABLE, IMAGES, TEXTS)
"""The data sets that have a survey. To it, images and texts are a table with a label and no inputs."""
MIN_CELL: Final = 5
"""Patients who must have a value before it is told, unless a site's policy sets another number."""
MAX_KEY: Final = 253
MAX_COLUMNS: Final = 2000
MAX_LEVELS: Final = 1000
MAX_NOTES: Final = 100
MAX_PATIENT_ROWS: Final = 1 << 15
YES: Final = "1"
NO: Final = "0"

Key: TypeAlias = Annotated[Line, Field(max_length=MAX_KEY)]
Count: TypeAlias = Annotated[int, Field(ge=0, le=1 << 53)]


class Kind(StrEnum):
    """Content of a column. Models use numbers and categories."""

    NUMBER = "Number"
    CATEGORY = "Category"
    EMPTY = "Empty"
    DATE = "Date"
    IDENTIFIER = "Identifier"
    TEXT = "Text"


UNUSABLE: Final = frozenset({Kind.DATE, Kind.IDENTIFIER, Kind.TEXT})


class Outcome(StrEnum):
    """Kind of the predicted value."""

    CLASSES = "Classes"
    VALUES = "Values"
    SURVIVAL = "Survival"
    NONE = "None"
    """An analysis without a model. Its label is a column without a name or values."""


class Leak(StrEnum):
    """Degree to which a column determines the label at a site."""

    NONE = "None"
    SEPARATES = "Separates"
    REPEATS = "Repeats"


class Sign(StrEnum):
    """A flag that a site raises for a column."""

    MISSING_CODE = "MissingCode"
    """Enough rows have a number such as 999, far from all others."""
    PER_UNIT = "PerUnit"
    """It has a few small whole numbers, and a regression gives it one slope."""
    EMPTY_EVENT = "EmptyEvent"
    """It is the event of a survival model, and empty in many rows that have a time."""
    TIME = "Time"
    """The model uses it as the time of follow-up, or in an offset."""
    UNUSED = "Unused"
    """It is empty, so the dot of the formula leaves it out at this site."""
    VALID_LEVELS = "ValidLevels"
    """The rule of ``recode`` lists all its levels as valid."""
    CHECKED = "Checked"
    """The rule of ``recode`` says that it is right, however it stands out."""


class Level(Answer):
    """A value of a category or label."""

    key: Key
    name: Key
    """As the site spells it."""
    rows: Count


class ColumnSummary(Answer):
    """One column in a site's training rows."""

    key: Key
    name: Key
    """As the site spells it."""
    kind: Kind
    missing: Count = 0
    counted: Count = 0
    """Numbers in `total` and `squares`; 0 if there are too few to tell."""
    total: Fixed = 0
    squares: Fixed = 0
    hides_values: bool = Field(default=False, alias="isMasked")
    """True if the sums lack the values of a few patients. In a nearly constant column, these were counted as the usual
    number; of a column that few patients have, nothing was counted."""
    levels: Annotated[tuple[Level, ...], Field(max_length=MAX_LEVELS)] = ()
    """The values that enough rows have; of numbers only if all are 0 or 1."""
    has_rare: bool = False
    """True if there are values besides `levels`."""
    rare_rows: dict[Key, Count] | None = Field(default=None, max_length=10 * MAX_LEVELS, exclude_if=is_absent)
    """The rows of those that are yes, no, or common at another site, for the totals of a report. No member tells it."""
    has_unknown: bool = False
    """True if some of those are not in `Question.known` either."""
    leak: Leak | None = None
    """``None`` if the site has too few rows to tell."""
    title: Key | None = Field(default=None, exclude_if=is_absent)
    """The variable label or unit that the file has for it."""
    signs: tuple[Key, ...] | None = Field(default=None, max_length=16, exclude_if=is_absent)
    """Values of `Sign`. A stored survey may have further ones."""
    coding: tuple[int, int] | None = Field(default=None, exclude_if=is_absent)
    """The first and last of a few codes that it seems to have, such as 1 and 2."""


class Design(Answer):
    """The settings that all sites have to share."""

    outcome: Outcome
    label: Key
    """The label's column; for survival, that of the event."""
    time: Key | None = None
    positive: Annotated[tuple[Key, ...], Field(max_length=MAX_LEVELS)] | None = None
    classes: Annotated[tuple[Key, ...], Field(max_length=MAX_LEVELS)] | None = None
    drops_missing: bool = False
    reference: dict[Key, Key] = Field(default={}, max_length=MAX_COLUMNS)
    order: dict[Key, Annotated[tuple[Key, ...], Field(max_length=MAX_LEVELS)]] | None = Field(
        default=None, max_length=MAX_COLUMNS, exclude_if=is_absent
    )
    """The stated order of the levels of some columns."""
    is_balanced: bool = False
    class_weights: dict[Key, Annotated[float, Field(gt=0)]] = Field(default={}, max_length=MAX_LEVELS)
    roles: dict[Literal["label", "time", "event"], Key] | None = Field(default=None, exclude_if=is_absent)
    """Without a model: the columns that these parameters name. They are surveyed like all others, with their
    missing values."""
    has_formula: bool = Field(default=False, exclude_if=is_absent)
    """True in a study. The survey then has only the columns that it uses, and the complete rows of its subset."""
    has_several_samples: bool = Field(default=False, exclude_if=is_absent)
    """True if columns are used in different rows. Each is summarised in its own, and counts as missing in the rest."""
    data_set: Name | None = Field(default=None, exclude_if=is_absent)
    """`IMAGES` or `TEXTS`; ``None`` for a table. Texts without a label have the outcome `Outcome.NONE`."""
    window: tuple[float, float] | None = Field(default=None, exclude_if=is_absent)
    """The stored values that become black and white in an image with more than 8 bits."""
    clearance: Clearance | None = Field(default=None, exclude_if=is_absent)
    """Set in a project of three or more sites. Each site then announces 1 as its number of rows."""


class SampleCounts(Answer):
    """The rows of a project's sample, and those of the source that it leaves out."""

    subset: Annotated[Line, Field(max_length=2000)] | None = None
    """The project's condition on its rows."""
    rows: Count = 0
    outside_subset: Count = 0
    incomplete: Count = 0
    missing: dict[Key, Count] = Field(default={}, max_length=MAX_COLUMNS)
    """For each column that the project requires: the incomplete rows that lack it."""
    few_gaps: Count = Field(default=0, exclude_if=lambda rows: not rows)
    """The further rows that are left out since few of the site's patients lack the same values of listed models."""
    withdrawn: Count = 0
    """The rows of patients who have withdrawn, and of those who are left out to hide that change."""
    is_exception: bool = False
    """True if the site has granted an exception for this job. Under masks, `Design.clearance` says that instead."""


class SiteSummary(Answer):
    """A site's table."""

    design: Design
    rows: Count
    """Training rows."""
    held_out: Count
    without_label: Count = 0
    """Rows that are left out because the label or time is missing."""
    incomplete: Count = 0
    """Rows that are left out by ``missing: Drop``."""
    unreadable: Count | None = Field(default=None, exclude_if=is_absent)
    """Images that cannot be read, or examples without a text or an answer. They are left out."""
    min_cell: Count = MIN_CELL
    patient_rows: Count | None = Field(default=None, exclude_if=is_absent)
    """Set with ``group``; 0 if no patient has several rows. Else the rows that a report takes for one when it hides
    small counts. It is a power of two, and 1 unless the site tells figures of groups with few patients."""
    is_partition: bool = False
    """True if the site is a part of a file that all clients share."""
    width: Count | None = None
    """Columns of the file, if they have no names."""
    label: ColumnSummary
    """As in the file."""
    outcome: ColumnSummary
    """The label after ``positive`` was applied."""
    time: ColumnSummary | None = None
    columns: Annotated[tuple[ColumnSummary, ...], Field(max_length=MAX_COLUMNS)]
    notes: Annotated[tuple[ShortText, ...], Field(max_length=MAX_NOTES)] = ()
    """The reader's guesses about the file. They quote no cell."""
    warnings: tuple[ShortText, ...] | None = Field(default=None, max_length=MAX_NOTES, exclude_if=is_absent)
    """The reader's doubts that the job uses the data as they are meant. They quote no cell."""
    split_column: Key | None = Field(default=None, exclude_if=is_absent)
    """A column that seems to state a split, which ``data.parameters.split`` does not name."""
    repeated: tuple[Key, ...] | None = Field(default=None, max_length=MAX_NOTES, exclude_if=is_absent)
    """Columns of identifiers by which enough patients have several rows that the model takes as independent."""
    unmatched: tuple[Key, ...] | None = Field(default=None, max_length=MAX_NOTES, exclude_if=is_absent)
    """The names in ``ignore`` that the file lacks."""
    keeps_gaps: bool = Field(default=False, exclude_if=is_absent)
    """True if the job's model takes missing values and categories as they are."""
    label_guess: Literal["Site", "Survey"] | None = Field(default=None, exclude_if=is_absent)
    """The source of the choice between classes and values, if neither the model nor the job says."""
    sample: SampleCounts | None = Field(default=None, exclude_if=is_absent)
    """Only in a project."""
    provenance: Provenance | None = Field(default=None, exclude_if=is_absent)
    """The data and code behind a site's answer. The pooled survey keeps them apart from the figures."""


class Question(Message):
    """What the sites have told so far that changes a site's summary. The first question is empty."""

    left_out: tuple[Key, ...] = ()
    """Columns that another site cannot use."""
    known: dict[Key, tuple[Key, ...]] = Field(default={})
    """By column with rare values: the values that are common at some site."""
    has_values: bool = Field(default=False, exclude_if=is_absent)
    """True if the labels of all sites together are values, although some site has taken its own for classes."""
    transcript: Sha256Digest | None = Field(default=None, exclude_if=is_absent)
    """In a project: the digest of the totals by which the sites have accepted the analysis."""


class SurveyedSite(Answer):
    """A site with its summary."""

    client: ClientIndex
    name: Name
    summary: SiteSummary


class Basis(StrEnum):
    """Source of a survey in which no site has told its own figures."""

    TOTALS = "Totals"
    """A secure sum. The survey has one site, which stands for all."""
    MANIFEST = "Manifest"
    """The manifest, with differential privacy. The sites have told only their numbers of rows."""


class TableSurvey(Answer):
    """The survey of a job, in the record of round 0."""

    sites: tuple[SurveyedSite, ...]
    notes: tuple[ShortText, ...] = ()
    """Guesses, and columns that are left out."""
    warnings: tuple[ShortText, ...] = ()
    errors: tuple[ShortText, ...] = ()
    """Mismatches with which the model would be wrong; a job fails with them."""
    basis: Basis | None = Field(default=None, exclude_if=is_absent)
    checks: tuple[Name, ...] | None = Field(default=None, max_length=16, exclude_if=is_absent)
    """The further exchanges whose findings, or whose omission, the warnings include; such as ``Comparison``."""
    provenance: tuple[SurveyedProvenance, ...] | None = Field(default=None, exclude_if=is_absent)
    """On its way to the record of round 0. It differs in every job, so the survey's digest leaves it out."""
