"""The mark of a file that holds one client's own model: its personal one, or the one that it has trained alone.

Only an export writes it. No program sends it.
"""

from collections.abc import Mapping
from typing import Final

from fedjob_protocol.wire import Answer, ClientIndex, Sha256Digest

OWN_MODEL_KEY: Final = "fedjob.ownModel"


class OwnModel(Answer):
    """The origin of a client's own model."""

    job_uid: str
    client: str
    """Its name."""
    index: ClientIndex
    is_alone: bool = False
    checkpoint: Sha256Digest
    """Digest of the job's model of the same round."""

    @property
    def title(self) -> str:
        """The model in messages."""
        return f"model that {self.client} has trained alone" if self.is_alone else f"personal model of {self.client}"

    @property
    def metadata(self) -> dict[str, str]:
        """The entry in the metadata of the file."""
        return {OWN_MODEL_KEY: self.model_dump_json(by_alias=True)}


def own_model_of(metadata: Mapping[str, str]) -> OwnModel | None:
    """Return the mark in a file's metadata; raise `ValueError` if it is not valid."""
    text = metadata.get(OWN_MODEL_KEY)
    return None if text is None else OwnModel.model_validate_json(text)
