"""A researcher's signed request for one analysis in a project. Each site checks it, so a hub cannot forge one."""

from datetime import timedelta
from typing import Annotated, Final, TypeAlias

from pydantic import AwareDatetime, Field

from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._federation.names import Label, Signature
from fedjob_protocol._privacy.secure_api import digest_of
from fedjob_protocol.wire import Answer, Line, Sha256Digest, is_absent

RequestId: TypeAlias = Annotated[str, Field(pattern=r"^[0-9a-f]{32}$")]
MAX_EXCEPTION: Final = 500
REQUEST_TIME: Final = timedelta(days=14)
"""A site takes a request that it has not seen only for this long after its signing."""


class Request(Answer):
    """All that a researcher signs."""

    id: RequestId
    """Random. A site accepts it for one job only."""
    project: Sha256Digest
    researcher: Label
    signed_at: AwareDatetime
    subject: Sha256Digest
    """The `request_subject` of the job."""
    exception: Annotated[Line, Field(min_length=1, max_length=MAX_EXCEPTION)] | None = None
    """The reason for asking each site's steward to allow small groups in this one analysis."""
    trial: RequestId | None = Field(default=None, exclude_if=is_absent)
    """Set if the sites only judge a listed analysis, after the earlier ones with this id, and run none of them."""

    @property
    def statement(self) -> str:
        """The digest that the researcher signs."""
        seconds = int(self.signed_at.timestamp())
        signed = (self.id, self.project, self.researcher, seconds, self.subject, self.exception)
        return digest_of("trial", *signed, self.trial) if self.trial else digest_of("request", *signed)


class SignedRequest(Request):
    """A request as the hub passes it on."""

    signature: Signature


def request_subject(scope: JobScope) -> str:
    """Return the digest of all that a job may ask, without its id and name, which it gets after the signing."""
    config = scope.config.model_copy(update={"job_uid": "", "job_name": ""})
    return digest_of("requested", scope.model_copy(update={"config": config}))
