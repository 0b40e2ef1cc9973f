"""The entry in a model file's metadata which says that it holds one client's own model, and not the job's.

That is either its *personal* model, the job's model with the layers that stay at this client, or the model that it has
trained *alone*, on its own data, for comparison. Only an export writes the entry. No program sends it.
"""

from collections.abc import Mapping
from typing import Final

from fedjob_protocol.wire import Answer, ClientIndex, Sha256Digest

OWN_MODEL_KEY: Final = "fedjob.ownModel"


class OwnModel(Answer):
    """The origin of a client's own model."""

    job_uid: str
    client: str
    """The client's name."""
    index: ClientIndex
    is_alone: bool = False
    checkpoint: Sha256Digest
    """Digest of the job's model of the same round."""

    @property
    def title(self) -> str:
        """The name of the model in messages."""
        return f"model that {self.client} has trained alone" if self.is_alone else f"personal model of {self.client}"

    @property
    def metadata(self) -> dict[str, str]:
        """The entry in the metadata of the file."""
        return {OWN_MODEL_KEY: self.model_dump_json(by_alias=True)}


def own_model_of(metadata: Mapping[str, str]) -> OwnModel | None:
    """Return the entry in a file's metadata, if there is one; raise `ValueError` if it is not valid."""
    text = metadata.get(OWN_MODEL_KEY)
    return None if text is None else OwnModel.model_validate_json(text)
