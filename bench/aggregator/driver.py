"""A real aggregator process, and the requests of an operator and clients without their computation."""

import http.client
import json
import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

import numpy as np

from bench.harness.children import Child, server
from fedjob_protocol._codes import routes
from fedjob_protocol._numerics.tensors import encode, xxh3_of
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol.aggregator_api import ModelReference, Participant, RoundSpec

JOB: Final = "bench"
TENSORS: Final = 50
ELEMENTS: Final = 500_000
"""Size of each tensor; 25 million float32 values (100 MB) in total."""
MODEL_BYTES: Final = TENSORS * ELEMENTS * 4
CALL_SECONDS: Final = 120.0
COMMIT_WAIT_SECONDS: Final = 25


def model_and_update(seed: int = 1) -> tuple[memoryview, memoryview]:
    """Encode a 100 MB model and an update, both normally distributed, the update with standard deviation 0.01."""
    generator = np.random.default_rng(seed)
    names = [f"layer{number:02d}" for number in range(TENSORS)]
    values = generator.standard_normal((2, TENSORS, ELEMENTS), dtype=np.float32)
    values[1] *= np.float32(0.01)
    return tuple(memoryview(encode(dict(zip(names, part, strict=True)))) for part in values)  # type: ignore[return-value]


class Connection:
    """A kept-alive HTTP connection that sends bodies from memory as they are."""

    def __init__(self, url: str) -> None:
        parts = urlsplit(url)
        assert parts.hostname is not None
        self._http = http.client.HTTPConnection(parts.hostname, parts.port, timeout=CALL_SECONDS)
        self._http.connect()
        self._http.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def call(self, method: str, path: str, body: bytes | memoryview = b"", **headers: str) -> bytes:
        """Send a request and return the response body. An error response aborts the benchmark."""
        self._http.putrequest(method, path, skip_accept_encoding=True)
        for name, value in headers.items():
            self._http.putheader(name.replace("_", "-"), value)
        self._http.putheader(routes.PROTOCOL_HEADER, str(routes.PROTOCOL_VERSION))
        self._http.putheader("Content-Length", str(len(body)))
        self._http.endheaders()
        if body:
            self._http.sock.sendall(body)
        answer = self._http.getresponse()
        text = answer.read()
        if answer.status >= 400:
            raise RuntimeError(f"{method} {path}: {answer.status}: {text[:2000].decode(errors='replace')}")
        return text

    def close(self) -> None:
        """Close the connection."""
        self._http.close()


class Rounds:
    """The operator's calls for one job on one aggregator."""

    def __init__(self, child: Child) -> None:
        self.child = child
        self._connection = Connection(child.url)
        self._base: ModelReference | None = None

    def open(self, number: int, clients: int) -> None:
        """Open a round that closes when all its clients have reported."""
        spec = RoundSpec(
            job_uid=JOB,
            term=1,
            attempt=1,
            base=self._base,
            participants=tuple(Participant(client=index, name=f"client-{index}") for index in range(clients)),
            clients_per_round=clients,
            min_reports=clients,
            deadline_seconds=600,
        )
        body = spec.model_dump_json(by_alias=True, exclude_unset=True)  # another checkout may not know every field
        self._json("PUT", routes.ROUND_PATH.format(round_number=number), body.encode())

    def wait_committed(self, number: int) -> None:
        """Wait until the round is committed."""
        deadline = time.monotonic() + CALL_SECONDS
        while time.monotonic() < deadline:
            view = self._json("GET", f"{routes.ROUND_PATH.format(round_number=number)}?wait={COMMIT_WAIT_SECONDS}")
            if view["state"] in (RoundState.COMMITTED, RoundState.EVALUATED):
                self._base = ModelReference(round=number, digest=view["record"]["digest"])
                return
            if view["state"] not in (RoundState.OPEN, RoundState.COMMITTING):
                raise RuntimeError(f"round {number} was not committed: {view}")
        raise RuntimeError(f"round {number} was not committed within {CALL_SECONDS} s")

    def start_with(self, model: memoryview) -> None:
        """Make the initial model round 0."""
        self.open(0, 1)
        self.upload(self._connection, 0, 0, model, xxh3_of(model))
        self.wait_committed(0)

    def upload(self, connection: Connection, number: int, client: int, body: memoryview, digest: str) -> float:
        """Upload an update whose digest is known; return the seconds until it was verified and folded."""
        headers: dict[str, Any] = {
            "Content_Type": routes.SAFETENSORS_MEDIA_TYPE,
            routes.JOB_HEADER: JOB,
            routes.TERM_HEADER: "1",
            routes.ATTEMPT_HEADER: "1",
            routes.BOOT_HEADER: self.child.boot_id,
            routes.EXAMPLES_HEADER: "100",
            routes.DIGEST_HEADER: digest,
        }
        began = time.perf_counter()
        connection.call("PUT", routes.UPDATE_PATH.format(round_number=number, client=client), body, **headers)
        return time.perf_counter() - began

    def close(self) -> None:
        """Close the operator's connection."""
        self._connection.close()

    def _json(self, method: str, path: str, body: bytes = b"") -> Any:
        raw = self._connection.call(method, path, body, Content_Type="application/json")
        return json.loads(raw)


@contextmanager
def aggregator(folder: Path, *, staging_bytes: int | None = None, replica: str | None = None) -> Iterator[Child]:
    """Run the real aggregator on an empty folder.

    Args:
        folder: Data folder. The log is written next to it.
        staging_bytes: Memory for staging uploads; ``None`` keeps the default of one model.
        replica: Replica name, if there are several aggregators.
    """
    arguments = ["-P", "-m", "fedjob_aggregator", "--host", "127.0.0.1", "--port", "0", "--dir", str(folder)]
    if staging_bytes is not None:
        arguments += ["--staging-bytes", str(staging_bytes)]
    if replica is not None:
        arguments += ["--replica", replica]
    with server(arguments, folder.with_suffix(".log")) as child:
        yield child
