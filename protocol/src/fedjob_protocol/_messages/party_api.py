"""Messages of the ``/v1/secure`` API of a party. Every request is idempotent.

The operator leads each party through a secure sum. The party first computes its input. It then gets the roster, and
masks the input. At last it gets the seal, and reveals the seed of its own mask.
"""

from typing import Annotated

from pydantic import Field

from fedjob_protocol._messages.client_api import Destination
from fedjob_protocol._privacy.secure_api import Bytes32, Ready, Roster, SumName
from fedjob_protocol._tables.summary import SiteSummary
from fedjob_protocol.aggregator_api import MAX_PARTICIPANTS, TrainingReport
from fedjob_protocol.wire import Answer, ClientIndex, Line, Message, Name, Sha256Digest, ShortText


class ReadyReport(Message):
    """Body of ``PUT /v1/rounds/{r}/ready/{party}``."""

    job_uid: Name
    term: int = Field(ge=1)
    boot_id: Name
    ready: Ready
    reports: dict[ClientIndex, TrainingReport] = Field(default={}, max_length=MAX_PARTICIPANTS)
    """The training report of each client, for the record of the round."""


class RosterTask(Message):
    """Body of ``POST /v1/secure/roster``: check the peers, and mask the input. An update is then uploaded."""

    job_uid: Name
    sum: SumName
    roster: Roster
    destination: Destination | None = None
    """The place to upload to, if the input is an update."""


class RevealTask(Message):
    """Body of ``POST /v1/secure/reveal``: store the seal, and return the seed of the self mask."""

    job_uid: Name
    sum: SumName
    seal: Sha256Digest


class PartyView(Answer):
    """A party's progress in one attempt at a sum."""

    sum: SumName
    ready: Ready | None = None
    blank: SiteSummary | None = None
    """The columns and classes of a survey as the manifest declares them, without any figure."""
    is_masked: bool = False
    masked: Annotated[str, Field(max_length=900_000)] | None = None
    """The masked input of a survey or an evaluation, in base64."""
    seed: Bytes32 | None = Field(default=None, repr=False)
    reason: Line | None = None
    """Set if it has no input, or refuses a step."""
    message: ShortText | None = None
