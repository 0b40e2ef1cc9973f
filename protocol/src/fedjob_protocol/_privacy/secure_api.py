"""Messages of secure sums, and the digests that bind them.

A secure sum gives the total of several parties and hides each one's input:

1. Each party signs `Ready`, with a fresh public key. The list of these statements is the roster.
2. Each party derives masks from the roster, and sends its masked input.
3. The operator stores the seal.
4. Each party reveals the seed of its own mask, and these `Seeds` unmask the total.

A party reveals under only one seal for each job, purpose and round. Otherwise two totals could differ by one input.

``term`` and ``boot_id`` tie a request to the current operator, and to one run of the aggregator. `Ready.terms` is
something else: the conditions under which a site takes part.
"""

import hashlib
import json
from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import Annotated, Final, TypeAlias

from pydantic import Field

from fedjob_protocol._privacy.settings import MAX_PARTIES, Spending
from fedjob_protocol.wire import (
    MAX_METRIC_NAME,
    MAX_METRICS,
    ClientIndex,
    Line,
    Message,
    Name,
    RoundNumber,
    Sha256Digest,
    is_absent,
)

MASKED_MEDIA_TYPE: Final = "application/vnd.fedjob.masked"

Bytes32: TypeAlias = Annotated[str, Field(pattern=r"^[0-9a-f]{64}$")]
Identity: TypeAlias = Annotated[str, Field(pattern=r"^ed25519:[0-9a-f]{64}$")]
"""A party's public key."""
Examples: TypeAlias = Annotated[int, Field(ge=0, le=2**53)]


class Purpose(StrEnum):
    """Content of a secure sum."""

    SURVEY = "Survey"
    UPDATE = "Update"
    """Updates of a model, or the sums of Newton's step."""
    EVALUATION = "Evaluation"
    COMPARISON = "Comparison"
    """Flags of the sites whose tables differ from the totals of the survey."""
    INPUT_SURVEY = "InputSurvey"
    """Rounded figures of a study's subset and computed terms."""
    INPUT_COMPARISON = "InputComparison"
    """Flags of the sites that differ from the totals of these figures."""
    OUTCOME_COMPARISON = "OutcomeComparison"
    """Rounded counts of a study's missing outcomes by arm, and flags for the comparison of sites."""
    SCREENING = "Screening"
    """In a project: the sites' limits, and their verdict on an analysis. It is never masked."""
    COUNTS_1 = "Counts1"
    """The first of the sums of counts and flags from which that verdict follows."""
    COUNTS_2 = "Counts2"
    COUNTS_3 = "Counts3"
    COUNTS_4 = "Counts4"
    COUNTS_5 = "Counts5"
    COUNTS_6 = "Counts6"
    COUNTS_7 = "Counts7"
    COUNTS_8 = "Counts8"
    COUNTS_9 = "Counts9"
    COUNTS_10 = "Counts10"


class Ready(Message):
    """A party's signed statement that it has its input for one attempt at a sum."""

    context: Sha256Digest
    """Digest of everything that the parties must agree on: job, purpose, round, model, settings."""
    terms: Sha256Digest | None = Field(default=None, exclude_if=is_absent)
    """The digest of the site's rule and of the job's trainer and data, if the site demands secure sums."""
    attempt: int = Field(ge=1)
    party: ClientIndex
    """Index of the client, or of a host's first one."""
    examples: dict[ClientIndex, Examples] = Field(min_length=1, max_length=10_000)
    """The number of examples of each client whose data are in the input."""
    names: tuple[Annotated[Line, Field(max_length=MAX_METRIC_NAME)], ...] = Field(default=(), max_length=MAX_METRICS)
    """The names of an evaluation's metrics besides the usual ones."""
    code: tuple[Annotated[Line, Field(max_length=MAX_METRIC_NAME)], ...] = Field(default=(), max_length=MAX_METRICS)
    """The fingerprints of the user's code that has made an update."""
    spending: Spending | None = Field(default=None, exclude_if=is_absent)
    identity: Identity
    key: Bytes32
    """A fresh X25519 public key."""
    tag: Bytes32
    """HMAC of context and input under a secret of the party. It shows that a later attempt has the same input."""
    signature: Annotated[str, Field(pattern=r"^[0-9a-f]{128}$")]

    @property
    def has_examples(self) -> bool:
        """False if its input is known to be zero, so that it hides nobody."""
        return any(self.examples.values())


Roster: TypeAlias = Annotated[tuple[Ready, ...], Field(min_length=1, max_length=MAX_PARTIES)]
"""The parties of one attempt, by index."""


class Seeds(Message):
    """Body of ``PUT /v1/rounds/{r}/seeds``: remove the self masks, and commit. Idempotent."""

    job_uid: Name
    term: int = Field(ge=1)
    attempt: int = Field(ge=1)
    boot_id: Name
    seeds: dict[ClientIndex, Bytes32] = Field(max_length=MAX_PARTIES, repr=False)


class SumName(Message):
    """One attempt at a secure sum."""

    purpose: Purpose
    round: RoundNumber
    attempt: int = Field(ge=1)


def digest_of(label: str, *parts: object) -> str:
    """Return the SHA-256 of JSON values. The label keeps digests of different things apart."""
    text = json.dumps([f"fedjob/{label}", *parts], sort_keys=True, separators=(",", ":"), default=_plain)
    return f"sha256:{hashlib.sha256(text.encode()).hexdigest()}"


def _plain(value: object) -> object:
    """Convert a message or a mapping for JSON. Defaults are left out, so a new optional field changes no digest."""
    if isinstance(value, Message):
        return value.model_dump(mode="json", by_alias=True, exclude_defaults=True)
    if isinstance(value, Mapping):
        return dict(value)
    raise TypeError(f"{type(value).__name__} has no digest")


def signed_part(ready: Ready) -> bytes:
    """Return the bytes that a party signs."""
    return digest_of("ready", ready.model_dump(mode="json", exclude={"signature"}, exclude_none=True)).encode()


def roster_digest(roster: Iterable[Ready]) -> str:
    """Return the digest of a roster, with its fresh keys. Parties that see different rosters get different masks."""
    return digest_of("roster", *roster)


def seal_of(roster: Iterable[Ready]) -> str:
    """Return the digest of a sum's parties and inputs. It is the same in every attempt that gives the same total."""
    return digest_of("seal", *((ready.context, ready.party, ready.identity, ready.tag) for ready in roster))
