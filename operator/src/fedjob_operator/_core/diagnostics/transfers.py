"""Explain the downloads and uploads that clients have given up, with a remedy.

The coordinator cannot read the logs at other sites. So a client reports the cause, such as a proxy's limit, and the
decision puts it into the job's conditions and warnings.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import client_titles
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol.aggregator_api import FailedClient

MAX_CAUSE: Final = 500
"""Length to which a client's message is cut, so that there is room for the remedy."""
REMEDIES: Final[Mapping[str, str]] = {
    "status 413": "Raise the limit on the size of requests in the proxy; for nginx, set `client_max_body_size 0`.",
    "without a valid Content-Length": "Let the proxy pass models on unchanged, without compression.",
    "bytes, the limit is": "Use a smaller model, or raise `model.maxBytes` or the site's `limits.maxModelBytes`.",
    "audit log cannot be written": "Ask the site to free space in the state folder of its client.",
}
"""The remedy for each phrase that a client's message may contain."""


def given_up(job: FederatedJob, failures: Iterable[FailedClient]) -> str | None:
    """Return the clients that gave up a transfer, with the first one's cause and its remedy; ``None`` if none did."""
    transfers = [failure for failure in failures if failure.reason == Reason.TRANSFER_FAILED]
    if not transfers:
        return None
    transfers.sort(key=lambda failure: (failure.client, failure.message))
    names = client_titles(job, (failure.client for failure in transfers))
    return with_remedy(f"{names}: {Reason.TRANSFER_FAILED}: {transfers[0].message}")


def with_remedy(cause: str) -> str:
    """Return the cause of a failed transfer, followed by the next step."""
    specific_remedies = (text for phrase, text in REMEDIES.items() if phrase in cause)
    remedy = next(specific_remedies, Reason.TRANSFER_FAILED.remedy)
    return f"{cause[:MAX_CAUSE]}. {remedy.rstrip('.')}"
