"""Explain the downloads and uploads that stall, that clients have given up, or that rounding cannot shrink.

The coordinator cannot read the logs at other sites. So a client reports the cause, such as a proxy's limit, and the
decision puts it into the job's conditions and warnings.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Final

from fedjob_operator._api.resolve import traits
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status_rounds import Transfer
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import client_title, client_titles
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol.aggregator_api import FailedClient, TransferView, Way
from fedjob_protocol.training import UpdateType

MAX_CAUSE: Final = 500
"""Length to which the clients' messages are cut together, so that there is room for the remedies."""
MAX_CAUSES: Final = 3
_FIGURES: Final = re.compile(r"(?<!status )(?<![0-9])[0-9]+")
"""Numbers in which the messages of one cause differ, such as a client's index. An HTTP status is none of them."""
REMEDIES: Final[Mapping[str, str]] = {
    "status 413": "Raise the limit on the size of requests in the proxy; for nginx, set `client_max_body_size 0`.",
    "without a valid Content-Length": "Let the proxy pass models on unchanged, without compression.",
    "bytes, the limit is": "Use a smaller model, or raise `model.maxBytes` or the site's `limits.maxModelBytes`.",
    "audit log cannot be written": "Ask the site to free space in the state folder of its client.",
}
"""The remedy for each phrase that a client's message may contain."""


def given_up(job: FederatedJob, failures: Iterable[FailedClient]) -> str | None:
    """Return the clients that gave up a transfer, by cause and with its remedy; ``None`` if none did."""
    by_cause: dict[tuple[str, str], list[FailedClient]] = {}
    for failure in sorted(failures, key=lambda failure: failure.client):
        if failure.reason == Reason.TRANSFER_FAILED:
            wording = _FIGURES.sub("", failure.message)
            by_cause.setdefault((wording, _remedy(failure.message)), []).append(failure)
    parts = []
    for alike in by_cause.values():
        names = client_titles(job, (failure.client for failure in alike))
        room = MAX_CAUSE // min(len(by_cause), MAX_CAUSES)
        parts.append(with_remedy(f"{names}: {Reason.TRANSFER_FAILED}: {alike[0].message}", room))
    return shortened(parts, MAX_CAUSES, separator="; ") or None


def with_remedy(cause: str, room: int = MAX_CAUSE) -> str:
    """Return the cause of a failed transfer in ``room`` characters, followed by the next step."""
    if len(cause) <= room:
        return f"{cause}. {_remedy(cause)}"
    half = room // 2  # a message begins with its client, and ends with the last error
    return f"{cause[:half]}…{cause[-half:]}. {_remedy(cause)}"


def _remedy(cause: str) -> str:
    specific_remedies = (text for phrase, text in REMEDIES.items() if phrase in cause)
    return next(specific_remedies, Reason.TRANSFER_FAILED.remedy).rstrip(".")


def shown_transfer(view: TransferView) -> Transfer:
    """Return a transfer as the status has it."""
    return Transfer(
        direction="Upload" if view.way is Way.UP else "Download",
        bytes=view.done_bytes,
        total_bytes=view.total_bytes or None,
        bytes_per_second=view.bytes_per_second or None,
        retries=view.retries,
        stalled_since=view.stalled_since.replace(microsecond=0) if view.stalled_since else None,
    )


def extent(transfer: Transfer) -> str:
    """Say how far a transfer has got, such as ``21.6 of 24.0 MB``."""
    total = f" of {transfer.total_bytes / 1e6:,.1f}" if transfer.total_bytes else ""
    return f"{transfer.bytes / 1e6:,.1f}{total} MB"


def stalls(job: FederatedJob, transfers: Iterable[tuple[int, Transfer | None]]) -> str | None:
    """Name the stalled ones among the clients' transfers, with the next step; ``None`` if there is none."""
    parts = []
    for client, transfer in transfers:
        if transfer and transfer.stalled_since:
            subject = f"{client_title(job, client)}: its {transfer.direction.lower()}"
            since = f"{transfer.stalled_since:%Y-%m-%dT%H:%M:%SZ}"
            parts.append(f"{subject} has made no progress since {since}, at {extent(transfer)}")
    if not parts:
        return None
    return f"{shortened(parts, MAX_CAUSES, separator='; ')}; check the link and its proxies"


def why_grids_differ(spec: FederatedJobSpec) -> str | None:
    """Return the setting for which each client rounds to a grid of its own, so that masks cannot add the integers."""
    if traits(spec).has_site_code:
        return "an algorithm with site code"
    if differential(spec.privacy, PrivacyUnit.CLIENT):
        return "differential privacy for clients"
    return "a strategy with clipNorm" if spec.strategy.parameters.get("clipNorm") is not None else None


def unshrunk_uploads(spec: FederatedJobSpec) -> str:
    """Explain why a job with secure aggregation and an ``updateType`` shares no grids, with the next step."""
    found = "spec.training.updateType rounds the updates, but their masked uploads stay as large"
    if spec.training.update_type is UpdateType.FLOAT16:
        return f"{found} with Float16; use Int8, Int4 or Int2, or remove it"
    cause = why_grids_differ(spec)
    if cause is None:
        return f"{found}, since the clients share no grid for any tensor, as in a small model"
    if traits(spec).has_site_code:
        return f"{found} with {cause}; remove it, unless you compare this job with one without secure aggregation"
    return f"{found} with {cause}; only the downloads shrink"
