"""Fingerprints of a client's data and code, which can be compared but not read.

A client sends its `Provenance` with its answers. The aggregator compares it with that of earlier rounds and of other
clients, and records each `Discrepancy`, which the operator turns into a warning.
"""

from enum import StrEnum
from typing import Annotated, Final, TypeAlias

from pydantic import Field

from fedjob_protocol.wire import Answer, ClientIndex, is_absent

MAX_LISTED: Final = 11
"""Clients that a record lists for each `Discrepancy`."""

Fingerprint: TypeAlias = Annotated[str, Field(pattern=r"^[0-9a-f]{8}:[0-9a-f]{32}$")]
"""``SCOPE:VALUE``. Only values of one scope are comparable.

For data, the scope stands for the secret key of the hash. For code, it stands for the name of the class.
"""


def scope_of(fingerprint: str) -> str:
    """Return the part that comparable fingerprints share."""
    return fingerprint.partition(":")[0]


class Provenance(Answer):
    """The data and code that a client's process has loaded."""

    data_fingerprint: Fingerprint | None = Field(default=None, exclude_if=is_absent)
    """The fingerprint of the client's data files, under a key of this client and job that no aggregator has."""
    trainer_fingerprint: Fingerprint | None = Field(default=None, exclude_if=is_absent)
    """The fingerprint of the source files of a trainer that is not built in."""
    algorithm_fingerprint: Fingerprint | None = Field(default=None, exclude_if=is_absent)
    """The fingerprint of the source files of an algorithm that is not built in."""

    @property
    def code(self) -> dict[str, str]:
        """The fingerprints of ``trainer`` and ``algorithm``, as far as there are any."""
        parts = {"trainer": self.trainer_fingerprint, "algorithm": self.algorithm_fingerprint}
        return {name: fingerprint for name, fingerprint in parts.items() if fingerprint}


class SurveyedProvenance(Provenance):
    """What some clients had in the survey."""

    clients: tuple[ClientIndex, ...]


class Discrepancy(StrEnum):
    """A result of comparing fingerprints, and the reason of its warning."""

    DATA_CHANGED = "DataChanged"
    CODE_CHANGED = "CodeChanged"
    CODE_DIFFERS = "CodeDiffers"
