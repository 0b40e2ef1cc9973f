"""Paths, headers, media types and ports of the HTTP APIs, and the version of the protocol."""

import re
from collections.abc import Mapping
from typing import Final

from fedjob_protocol._codes.errors import ErrorCode, Refusal, quote

__version__ = "0.7.0"
"""Version of all packages, equal to the file VERSION. Metadata cannot tell it: several distributions hold this file."""

PROTOCOL_VERSION: Final = 3
"""The version of all messages between programs. Raise it in each release that changes a message, a route or their use.

Programs work together if their numbers are equal. Nothing else tells a peer's abilities.
"""

_VERSION: Final = re.compile(r"[0-9][0-9a-z.+]{0,39}")

SAFETENSORS_MEDIA_TYPE: Final = "application/vnd.safetensors"

TOKEN_HEADER: Final = "Fedjob-Token"  # noqa: S105 - the header's name
"""The caller's credential, see `_privacy.credentials`; not ``Authorization``, which the API server's pod proxy
removes."""
PROTOCOL_HEADER: Final = "Fedjob-Protocol"
VERSION_HEADER: Final = "Fedjob-Version"
"""The release of the sender, for error messages."""
VERSIONS: Final = {PROTOCOL_HEADER: str(PROTOCOL_VERSION), VERSION_HEADER: __version__}
"""Headers of every request and answer."""
TERM_HEADER: Final = "Fedjob-Term"
"""A number that rises whenever another operator or leading aggregator takes over the job."""
ATTEMPT_HEADER: Final = "Fedjob-Attempt"
BOOT_HEADER: Final = "Fedjob-Boot-Id"
"""The id of one run of a program. It changes with each restart."""
JOB_HEADER: Final = "Fedjob-Job-Uid"
EXAMPLES_HEADER: Final = "Fedjob-Examples"
"""Number of training examples behind an update: a decimal integer."""
DIGEST_HEADER: Final = "Fedjob-Digest"
"""``xxh3-128:<hex>`` of an uploaded body; ``sha256:<hex>`` of a served model."""
CHECKSUM_HEADER: Final = "Fedjob-Checksum"
"""A hash of a served model's body that is faster to check than its digest."""
HALVES_HEADER: Final = "Fedjob-Halves"
"""Names the tensors of a served model that may travel in 16 bits. A request with the same value gets them so."""
PEER_HEADER: Final = "Fedjob-Peer"
"""Host of a member whose registration a standby passes on, as a credential of the aggregators."""
TRAINING_HEADER: Final = "Fedjob-Training"
"""`fedjob_protocol.aggregator_api.TrainingReport` as JSON in ASCII, at most `MAX_REPORT_BYTES`."""
ROUND_HEADER: Final = "Fedjob-Round"
LENGTH_HEADER: Final = "Fedjob-Length"
"""Bytes of a whole file: of an upload in ranges, or of a download whose ``Content-Length`` a proxy may remove."""
OFFSET_HEADER: Final = "Fedjob-Offset"
"""The place in an upload of the first byte of a request."""

MAX_REPORT_BYTES: Final = 7168
"""Proxies accept 8 KiB for a line of a header."""
MAX_TABLE_BYTES: Final = 256 << 20
"""Largest table for ``fedjob predict``."""
MAX_JSON_BODY_BYTES: Final = 4 << 20
"""Size limit of JSON requests: enough to open a round with the most participants that a job can have."""

ROUND_PATH: Final = "/v1/rounds/{round_number}"
ROUNDS_PATH: Final = "/v1/rounds"
UPDATE_PATH: Final = "/v1/rounds/{round_number}/updates/{client}"
FAILURE_PATH: Final = "/v1/rounds/{round_number}/failures/{client}"
SUM_PATH: Final = "/v1/rounds/{round_number}/sums/{clients}"
"""``clients`` is the range of a host, such as ``250-499``."""
QUERIES_PATH: Final = "/v1/rounds/{round_number}/queries/{clients}"
"""``clients`` is the index of a client, or the range of a host."""
QUERY_PATH: Final = f"{QUERIES_PATH}/{{number}}"
PARTY_READY_PATH: Final = "/v1/rounds/{round_number}/ready/{client}"
MASKED_PATH: Final = "/v1/rounds/{round_number}/masked/{client}"
SEEDS_PATH: Final = "/v1/rounds/{round_number}/seeds"
FAILURES_PATH: Final = "/v1/failures"
EVALUATION_PATH: Final = "/v1/rounds/{round_number}/evaluation"
MODEL_PATH: Final = "/v1/models/{which}"
MODEL_STATE_PATH: Final = f"{MODEL_PATH}/state"
MODEL_STEP_PATH: Final = f"{MODEL_PATH}/step"
MODEL_HALVES_PATH: Final = f"{MODEL_PATH}/halves"
INITIAL: Final = "initial"
"""Name of the model that a member starts a job with."""
BUNDLE_PATH: Final = "/v1/bundles/{digest}"
"""The job's code and packages; ``digest`` is ``sha256:HEX``."""
RECEIPT_PATH: Final = "/v1/receipt"
"""Of the pod that prepares the code: the description of its bundle."""
STATE_PATH: Final = "/v1/state"
CLIENTS_PATH: Final = "/v1/clients"
CLIENT_PATH: Final = "/v1/clients/{client}"
MEMBER_PATH: Final = "/v1/members/{client}"
"""The aggregator passes requests to paths below it on to the member."""
ANSWER_PATH: Final = "/v1/answers/{request}"
CLIENT_PULSE_PATH: Final = "/v1/pulses/{client}"
REGISTER_PATH: Final = "/clients"
TRAINING_PATH: Final = "/training"
STOP_PATH: Final = f"{TRAINING_PATH}/stop"
SESSIONS_PATH: Final = "/v1/sessions"
LEADERSHIP_PATH: Final = "/v1/leadership"
STANDBY_PATH: Final = "/v1/replication/standbys/{name}"
COPY_PATH: Final = "/v1/replication/checkpoints/{file}"

STEP_PATH: Final = "/v1/steps"
INFO_PATH: Final = "/v1/info"
PULSE_PATH: Final = "/v1/pulse"
JOB_PATH: Final = "/v1/job"
DISMISSAL_PATH: Final = "/v1/dismissal"

HOST_COUNTS_PATH: Final = "/v1/host/counts"
ROSTER_PATH: Final = "/v1/secure/roster"
REVEAL_PATH: Final = "/v1/secure/reveal"
PREDICT_PATH: Final = "/predict"
HEALTH_PATH: Final = "/health"
READY_PATH: Final = "/ready"

AGGREGATOR_PORT: Final = 9000
CLIENT_PORT: Final = 8000
NODE_PORT: Final = 8471
"""The port of a client's first node for its further nodes and ranks."""
MEMBER_PORT: Final = 5000
"""Default port of a member; ``docker run -p 5001:5000`` publishes it."""
SERVER_URL: Final = "http://127.0.0.1:5000"
"""Default address of the server that a member registers with."""
METRICS_PORT: Final = 9090


def check_protocol(headers: Mapping[str, str]) -> None:
    """Refuse a request or an answer with another protocol. One without a number, as from curl or a proxy, passes."""
    if problem := protocol_mismatch(headers.get(PROTOCOL_HEADER), headers.get(VERSION_HEADER)):
        raise Refusal(ErrorCode.UNSUPPORTED_PROTOCOL, problem)


def protocol_mismatch(protocol: str | None, version: str | None) -> str | None:
    """Return the refusal of a peer with another protocol. It reads the same at both ends, since either may show it."""
    if protocol is None or protocol == str(PROTOCOL_VERSION):
        return None
    is_known = version is not None and _VERSION.fullmatch(version)
    theirs = f"fedjob {version}" if is_known else "fedjob 0.5 or earlier" if protocol == "1" else "another fedjob"
    number = protocol if _VERSION.fullmatch(protocol) else quote(protocol)
    versions = f"{theirs} (protocol {number}) cannot work with fedjob {__version__} (protocol {PROTOCOL_VERSION})"
    return f"{versions}; upgrade the older one, or rebuild its image"


def model_path(which: str | int) -> str:
    """Return the path of a model: ``latest``, ``best`` or a round's number."""
    return MODEL_PATH.format(which=which)
