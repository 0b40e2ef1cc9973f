"""Messages of the *screening*, in which the sites of a project decide together whether an analysis may run.

A project's *ledger* lists the expressions that its analyses have summed so far. It has no data, and every site keeps a
copy.
"""

from typing import Annotated, Final

from pydantic import Field

from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._tables.clearance import Clearance
from fedjob_protocol.wire import Answer, Message, Sha256Digest, ShortText, is_absent

COUNTINGS: Final = tuple(purpose for purpose in Purpose if purpose.startswith("Counts"))
"""The secure sums of a screening, in order. Each needs a purpose of its own, since a party reveals one sum for each."""
MAX_COUNTS: Final = 10_000
"""The most integers in one of them."""


class ScreeningTerms(Message):
    """The conditions of one site, or the strictest of all sites. They have no figure from any row."""

    project: Sha256Digest
    sequence: int = Field(ge=0)
    """The number of analyses that the ledger has taken."""
    ledger: Sha256Digest
    min_cell: int = Field(ge=1)
    min_rows: int = Field(ge=1)
    max_parameter_ratio: float = Field(gt=0)
    has_changed: bool = False
    """True if patients have left or joined a cohort since the ledger was last judged."""
    accepts_change: bool = False
    """True if a person lets the project go on, although the ledger has failed on the changed cohorts."""
    is_exception: bool = False
    """True if a person has allowed small groups in this analysis."""

    def joined(self, other: "ScreeningTerms") -> "ScreeningTerms":
        """Return the stricter of each two conditions, with the newer ledger."""
        newer = other if other.sequence > self.sequence else self
        return ScreeningTerms(
            project=self.project,
            sequence=newer.sequence,
            ledger=newer.ledger,
            min_cell=max(self.min_cell, other.min_cell),
            min_rows=max(self.min_rows, other.min_rows),
            max_parameter_ratio=min(self.max_parameter_ratio, other.max_parameter_ratio),
            has_changed=self.has_changed or other.has_changed,
            accepts_change=self.accepts_change and other.accepts_change,
            is_exception=self.is_exception and other.is_exception,
        )


class Transcript(Message):
    """Every question of a screening: all that is known so far. The first one is empty."""

    terms: ScreeningTerms | None = None
    totals: tuple[Annotated[tuple[int, ...], Field(max_length=MAX_COUNTS)], ...] = Field(
        default=(), max_length=len(COUNTINGS)
    )
    """The result of each secure sum."""


class AskedCounts(Message):
    """The question of a secure sum."""

    transcript: Transcript
    size: int = Field(ge=1, le=MAX_COUNTS)


class ScreeningStep(Answer):
    """A site's answer to a transcript. It has terms, a size, a refusal, or a clearance with its digest."""

    terms: ScreeningTerms | None = None
    """The answer to the empty transcript. The later answers follow from the totals, and are the same at all sites."""
    size: int | None = Field(default=None, ge=1, le=MAX_COUNTS)
    """The number of integers in the next secure sum."""
    refusal: ShortText | None = None
    """The cause and a way on, for the researcher. It names neither a count nor a site."""
    passes_trial: bool = Field(default=False, exclude_if=is_absent)
    """True if the sites would accept the analysis, but were only asked for that verdict."""
    clearance: Clearance | None = None
    digest: Sha256Digest | None = None
    """The digest of the transcript and of the new ledger, which all sites sign in the survey."""
