"""Follow a leader: fetch its checkpoints and make this folder equal to its own.

The request for the leader's state is also the acknowledgement and the heartbeat, and is repeated during a long copy.
Errors are retried with the next answer. After a crash at any moment the folder is as it was before the current step, or
as it is after it; an unfinished copy is started again.

A round's record is *pending* in the folder's manifest until its evaluation closes it, and then goes to the round log.
`Holdings` says what the leader has, and `Progress` what this standby has.
"""

import asyncio
import http.client
import logging
import shutil
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from http import HTTPStatus
from operator import attrgetter
from pathlib import Path
from typing import Any, Final, TypeVar
from urllib.parse import urlsplit

from pydantic import BaseModel, ValidationError
from tenacity import RetryCallState, retry, retry_if_exception_type, wait_exponential
from typing_extensions import override

from fedjob_aggregator._members.registry import Registrations
from fedjob_aggregator._storage.checkpoints import CheckpointStore
from fedjob_aggregator._storage.disk import Disk
from fedjob_aggregator._writer import Writer
from fedjob_protocol._codes.errors import ErrorCode, FedJobError, ProblemDetails
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._codes.routes import (
    COPY_PATH,
    ROUNDS_PATH,
    STANDBY_PATH,
    TOKEN_HEADER,
    VERSIONS,
)
from fedjob_protocol._numerics.tensors import BLOCK_BYTES, Digest
from fedjob_protocol._privacy.tls import TlsError, require_https, split_name, trusting
from fedjob_protocol._storage.job_folder import LOCK_FILE, FolderError
from fedjob_protocol.aggregator_api import (
    MAX_RECORD_BYTES,
    CheckpointInfo,
    Commit,
    Holdings,
    Leadership,
    Progress,
    RoundLog,
    RoundRecord,
    checkpoint_name,
    state_name,
)

CONNECT_SECONDS: Final = 3.0
IDLE_SECONDS: Final = 10.0
"""Longest time without a byte of an answer, in addition to the requested wait."""
MAX_ANSWER_BYTES: Final = MAX_RECORD_BYTES
PAGE_ROUNDS: Final = 100
"""Records per request."""
HEARTBEAT_SECONDS: Final = 2.0
"""The leader answers after this time at the latest."""
FIRST_PAUSE_SECONDS: Final = 0.1
LAST_PAUSE_SECONDS: Final = 2.0
"""Delay before a failed request is repeated: doubled from the first to the last."""
DAMAGED_FOLDER: Final = "damaged"
"""Folder for unusable content, for inspection; only the last one is kept."""

Answer = TypeVar("Answer", bound=BaseModel)

_log = logging.getLogger(__name__)


class PeerError(FedJobError):
    """A request to the leader failed."""


class UnusableFileError(PeerError):
    """The leader has answered, but its file is missing or damaged."""


class _VerifiedConnection(http.client.HTTPConnection):
    """A connection with TLS to the pod that a URL names; `http.client.HTTPSConnection` would verify its address."""

    def __init__(self, url: str, authority: str) -> None:
        parts = urlsplit(url)
        super().__init__(parts.hostname or "", parts.port, timeout=CONNECT_SECONDS)
        self._url = url
        self._authority = authority

    @override
    def connect(self) -> None:
        require_https(self._url)
        super().connect()
        _, pod_name = split_name(self._url)
        self.sock = trusting(self._authority).wrap_socket(self.sock, server_hostname=pod_name or self.host)


class Peer:
    """Client of a leader's API. Every method raises `PeerError` if there is no usable answer."""

    def __init__(self, url: str, token: str | None, authority: str | None = None) -> None:
        self._url = url
        parts = urlsplit(url)
        self._headers = {**VERSIONS, "Accept-Encoding": "identity"}
        if token is not None:
            self._headers[TOKEN_HEADER] = token
        self._connection = (
            http.client.HTTPConnection(parts.hostname or "", parts.port, timeout=CONNECT_SECONDS)
            if authority is None
            else _VerifiedConnection(url, authority)
        )
        self._is_closed = False
        self._another = partial(Peer, url, token, authority)
        self._second: Peer | None = None
        """The connection for heartbeats while this one is busy."""

    def report(self, name: str, progress: Progress, wait_seconds: float) -> Holdings:
        """Report what this standby holds; return when the leader has something new, or after the wait."""
        path = f"{STANDBY_PATH.format(name=name)}?wait={wait_seconds:g}"
        body = progress.model_dump_json(by_alias=True).encode()
        return self._message(Holdings, "PUT", path, body=body, wait_seconds=wait_seconds)

    @contextmanager
    def repeating(self, name: str, progress: Progress) -> Iterator[None]:
        """Repeat a report from another thread, since a copy may take longer than a standby may be silent."""
        second = self._second = self._another()
        is_over = threading.Event()

        def repeat() -> None:
            while not is_over.wait(HEARTBEAT_SECONDS):
                with suppress(PeerError):  # the copy or the next report fails too
                    second.report(name, progress, 0)

        thread = threading.Thread(target=repeat, name="heartbeat", daemon=True)
        thread.start()
        try:
            yield
        finally:
            is_over.set()
            thread.join()  # or an old report could overtake the next one
            second.disconnect()

    def records(self, since: int) -> RoundLog:
        """Return complete records from a round on."""
        return self._message(RoundLog, "GET", f"{ROUNDS_PATH}?since={since}&limit={PAGE_ROUNDS}")

    def file(self, name: str, info: CheckpointInfo) -> Iterator[memoryview]:
        """Yield the blocks of a file with this size and digest; each is valid until the next one."""
        with self._answer("GET", COPY_PATH.format(file=Path(name).name)) as response:
            if response.length != info.bytes:
                raise UnusableFileError(f"the response has {response.length} bytes, expected {info.bytes}")
            hasher = Digest()
            memory = memoryview(bytearray(BLOCK_BYTES))
            left = info.bytes
            while left:
                count = response.readinto(memory[: min(left, BLOCK_BYTES)])
                if not count:
                    raise PeerError(f"the connection ended {left} bytes before the file")
                hasher.update(memory[:count])
                left -= count
                yield memory[:count]
            if hasher.digest() != info.digest:
                raise UnusableFileError(f"received {hasher.digest()}, expected {info.digest}")

    def disconnect(self) -> None:
        """Free the connection while no request uses it."""
        self._connection.close()

    def close(self) -> None:
        """Interrupt the current request, and refuse others; may be called in another thread."""
        self._is_closed = True
        if self._second is not None:
            self._second.close()
        if (opened := self._connection.sock) is not None:
            with suppress(OSError):
                # Not the method of `ssl.SSLSocket`: it first turns TLS off, while the other thread may be sending.
                socket.socket.shutdown(opened, socket.SHUT_RDWR)

    def _message(self, kind: type[Answer], method: str, path: str, **options: Any) -> Answer:
        with self._answer(method, path, **options) as response:
            if (response.length or 0) > MAX_ANSWER_BYTES:
                raise PeerError(f"the answer has {response.length} bytes, more than {MAX_ANSWER_BYTES}")
            return kind.model_validate_json(response.read())

    @contextmanager
    def _answer(self, method: str, path: str, **options: Any) -> Iterator[http.client.HTTPResponse]:
        """Send a request and yield the successful answer. After any error, the next request opens a new connection."""
        try:
            yield self._send(method, path, **options)
        except BaseException as error:
            self._connection.close()
            if isinstance(error, OSError | http.client.HTTPException | ValidationError | PeerError | TlsError):
                kind = type(error) if isinstance(error, PeerError) else PeerError
                raise kind(f"{method} {self._url}{path}: {str(error) or repr(error)}") from error
            raise

    def _send(
        self, method: str, path: str, *, body: bytes | None = None, wait_seconds: float = 0.0
    ) -> http.client.HTTPResponse:
        if self._connection.sock is None:
            self._connection.connect()
        if self._is_closed:
            raise PeerError("this aggregator no longer follows the leader")
        self._connection.sock.settimeout(wait_seconds + IDLE_SECONDS)
        self._connection.request(method, path, body, self._headers)
        response = self._connection.getresponse()
        if response.length is None or response.getheader("Content-Encoding", "identity") != "identity":
            raise PeerError(f"the answer with status {response.status} has no length, or is encoded")
        if response.status != HTTPStatus.OK:
            problem = ProblemDetails.model_validate_json(response.read(MAX_ANSWER_BYTES))
            kind = UnusableFileError if problem.code == ErrorCode.NOT_FOUND else PeerError
            raise kind(f"{problem.code}: {problem.detail}")
        return response


class ReplicaStore(CheckpointStore):
    """`CheckpointStore` that can be made equal to a leader's. All methods may be repeated after an error."""

    is_replica = True
    _unusable: frozenset[tuple[str, str]] = frozenset()
    """The boot id of a leader, and the digest of a kept model that it could not send."""

    @property
    def newest(self) -> Commit | None:
        """The newest checkpoint with the term of its stamp."""
        info = self.manifest.committed
        if info is None:
            return None
        return Commit(round=info.round, digest=info.digest, parent=info.parent, term=self.manifest.stamp)

    def stamp(self, term: int) -> None:
        """Vouch for the newest checkpoint in another term."""
        if self.manifest.committed is not None and self.manifest.stamp != term:
            self._update_manifest(stamp=term)

    def settle_log(self) -> None:
        """Remove the lines that were copied without their checkpoints."""
        self.log.truncate(self.last_round)

    def copy(self, peer: Peer, holdings: Holdings) -> None:
        """Make the folder equal to the leader's.

        Raises:
            PeerError: The leader does not send what it holds.
            OSError: The storage failed.
        """
        newest = holdings.newest
        record = holdings.record
        if newest is None or record is None:
            if self.newest is not None:
                self._replace(
                    log_ends=-1, committed=None, previous=None, pending=None, best=None, initial=None, kept=()
                )
            return
        self._drop_other_rounds(peer, record, closed=holdings.closed)
        if holdings.initial not in (None, self.manifest.initial):  # first, since any holder of a round may lead
            self._copy_files(peer, holdings.initial)
            self._replace(initial=holdings.initial)
        self._copy_kept(peer, holdings, before_round=newest.round)  # likewise
        before = self.manifest.committed
        if before is None or before.round < newest.round:
            info = CheckpointInfo(round=newest.round, digest=newest.digest, parent=newest.parent, bytes=holdings.bytes)
            self._copy_files(peer, info)
            self._copy_log(peer, info.round - 1)
            previous = before if before is not None and before.digest == info.parent else None
            kept = self._kept_with(info, record)
            self._replace(committed=info, previous=previous, kept=kept, pending=record, stamp=newest.term)
            _log.info("copied round %d", info.round)
        is_record_closed = holdings.closed >= record.round
        if is_record_closed:
            self.keep(record)
        self.stamp(newest.term)
        if holdings.best not in (None, self.manifest.best):  # the leader may have lost its own
            if holdings.best not in (self.manifest.committed, self.manifest.previous):
                self._copy_files(peer, holdings.best)
            self._replace(best=holdings.best)

    def _copy_kept(self, peer: Peer, holdings: Holdings, *, before_round: int) -> None:
        """Copy the kept models of the rounds that this standby has missed, one at a time."""
        offered = {info.digest for info in holdings.kept}
        # A model beyond the own rounds came from an earlier leader, whose rounds may have been replaced.
        valid = tuple(info for info in self.manifest.kept if info.round <= self.last_round or info.digest in offered)
        if valid != self.manifest.kept:
            self._replace(kept=valid)
        held = {info.digest for info in valid}
        for info in holdings.kept:
            if info.round >= before_round or info.digest in held or (holdings.boot_id, info.digest) in self._unusable:
                continue
            name = checkpoint_name(info.round)
            try:
                self._store_file(name, peer.file(name, info))
            except UnusableFileError as error:  # the rounds do not depend on it, so it must not stop them
                _log.warning("cannot copy the kept model of round %d: %s", info.round, error)
                self._unusable |= {(holdings.boot_id, info.digest)}
            else:
                self._replace(kept=tuple(sorted((*self.manifest.kept, info), key=attrgetter("round"))))

    def _drop_other_rounds(self, peer: Peer, record: RoundRecord, *, closed: int) -> None:
        """Keep only the checkpoints and complete records that the leader has, too.

        Args:
            peer: The leader.
            record: Record of its newest round.
            closed: The last round whose record is complete at the leader.
        """
        newest_first = [info for info in (self.manifest.committed, self.manifest.previous) if info is not None]
        leader_records = {record.round: record}
        if newest_first and newest_first[0].digest == record.digest:
            del newest_first[1:]  # equal digests imply equal parents, so only the newest record may differ
        elif newest_first:
            leader_records |= {item.round: item for item in peer.records(since=newest_first[-1].round).rounds}

        def leader_has(info: CheckpointInfo) -> bool:
            return info.round in leader_records and leader_records[info.round].digest == info.digest

        kept = next(filter(leader_has, newest_first), None)
        kept_round = -1 if kept is None else kept.round
        log_ends = min(self.log.last_round, kept_round, closed)
        if newest_first:
            oldest_round = newest_first[-1].round
            while log_ends >= oldest_round and self.log.record(log_ends) != leader_records.get(log_ends):
                log_ends -= 1
        if log_ends < kept_round - 1:  # more than the pending record would be missing, so copy everything anew
            kept = None
            kept_round = -1
            log_ends = -1
        keeps_newest = kept == self.manifest.committed
        if not keeps_newest:
            _log.warning("dropping the checkpoints after round %d: the leader has others", kept_round)
        if not keeps_newest or log_ends != self.log.last_round:
            best = self.manifest.best
            self._replace(
                log_ends=log_ends,
                committed=kept,
                previous=self.manifest.previous if keeps_newest else None,
                pending=leader_records.get(kept_round),
                best=best if best and best.round <= kept_round else None,
            )

    def _copy_files(self, peer: Peer, info: CheckpointInfo) -> None:
        """Copy a checkpoint and the strategy's state, which count once the manifest names them."""
        name = checkpoint_name(info.round)
        self._store_file(name, peer.file(name, info))
        state = self.state_of(info)
        if state is not None:
            name = state_name(info.round)
            self._store_file(name, peer.file(name, state))

    def _copy_log(self, peer: Peer, last: int) -> None:
        """Copy the complete records up to a round."""
        while self.log.last_round < last:
            first = self.log.last_round + 1
            records = [record for record in peer.records(first).rounds if record.round <= last]
            are_consecutive = [record.round for record in records] == list(range(first, first + len(records)))
            if not records or not are_consecutive:
                raise PeerError(f"the leader's round log is not continuous at round {first}")
            for record in records:
                self.log.append(record)

    def _replace(self, *, log_ends: int | None = None, **changes: Any) -> None:
        """Change the manifest, then remove what does not count any more; ``log_ends``: the last line to keep."""
        self._update_manifest(**changes)
        if log_ends is not None:
            self.log.truncate(log_ends)
        self.tensors = self._read_tensors()
        self._prune()

    @override
    def _repair(self) -> None:
        self.settle_log()
        super()._repair()


def open_replica(folder: Path, disk: Disk | None = None, *, job_uid: str | None) -> ReplicaStore:
    """Open the folder of one of several aggregators; move damaged content away, since the others have it, too.

    Raises:
        FolderError: As `CheckpointStore`, except ``CheckpointLost``.
    """
    try:
        return ReplicaStore(folder, disk, job_uid=job_uid)
    except FolderError as error:
        if error.reason is not Reason.CHECKPOINT_LOST:
            raise
        _log.error("%s; moving the content to %s and copying it from the leader", error, folder / DAMAGED_FOLDER)
    damaged = folder / DAMAGED_FOLDER
    try:
        shutil.rmtree(damaged, ignore_errors=True)
        damaged.mkdir()
        for path in folder.iterdir():
            if path.name not in {DAMAGED_FOLDER, LOCK_FILE} and not path.name.startswith("."):
                path.rename(damaged / path.name)
    except OSError as error:
        raise FolderError(Reason.CHECKPOINT_FAILED, f"cannot move files to {damaged}: {error}") from error
    return ReplicaStore(folder, disk, job_uid=job_uid)


class Follower:
    """Follows one leader at a time; ``name`` and ``token`` identify this aggregator to it.

    With ``authority``, the certificate of the job's authority, it only follows a leader that proves its name.

    It uses the writer's thread, which has nothing else to do on a standby.
    """

    def __init__(
        self,
        store: ReplicaStore,
        writer: Writer,
        registrations: Registrations,
        *,
        name: str,
        token: str | None,
        authority: str | None = None,
    ) -> None:
        self._store = store
        self._writer = writer
        self._registrations = registrations
        self._name = name
        self._token = token
        self._authority = authority
        self._peer: Peer | None = None
        self._task: asyncio.Task[None] | None = None

    def follow(self, leadership: Leadership, copied: Callable[[], None]) -> None:
        """Follow a leader, and call ``copied`` when the folder may have changed; call `leave` before."""
        assert self._task is None
        assert leadership.leader_url is not None
        self._peer = Peer(leadership.leader_url, self._token, self._authority)
        self._task = asyncio.create_task(self._keep_following(leadership, self._peer, copied))

    async def leave(self) -> None:
        """Stop following; return when nothing is written for the old leader any more."""
        if self._task is None:
            return
        self.stop()
        task = self._task
        self._task = None
        await asyncio.wait([task])
        await self._writer.perform(self._store.settle_log)

    def stop(self) -> None:
        """Stop all work without waiting for it."""
        if self._task is not None:
            self._task.cancel()
        if self._peer is not None:
            self._peer.close()

    async def _keep_following(self, leadership: Leadership, peer: Peer, copied: Callable[[], None]) -> None:
        """Copy what the leader holds, again and again; a standby has to go on after any error."""

        @retry(
            retry=retry_if_exception_type(Exception),
            wait=wait_exponential(FIRST_PAUSE_SECONDS, max=LAST_PAUSE_SECONDS),
            before_sleep=_log_failure,
        )
        async def catch_up() -> None:
            holdings = await self._writer.perform(lambda: self._ask(leadership, peer))
            await self._registrations.adopt(holdings.members)
            done, _ = await asyncio.wait([self._writer.perform(partial(self._copy, leadership, peer, holdings))])
            copied()  # also after an error
            done.pop().result()  # raises the copy's error; a future left in a variable would keep its buffers alive

        while True:
            await catch_up()

    def _copy(self, leadership: Leadership, peer: Peer, holdings: Holdings) -> None:
        with peer.repeating(self._name, self._progress(leadership)):
            self._store.copy(peer, holdings)

    def _progress(self, leadership: Leadership) -> Progress:
        best = self._store.manifest.best
        return Progress(
            job_uid=leadership.job_uid,
            term=leadership.term,
            boot_id=leadership.leader_boot_id or "-",
            newest=self._store.newest,
            closed=self._store.log.last_round,
            best=best.digest if best else None,
        )

    def _ask(self, leadership: Leadership, peer: Peer) -> Holdings:
        """Report what this standby holds, and return what the leader holds."""
        holdings = peer.report(self._name, self._progress(leadership), HEARTBEAT_SECONDS)
        seen = (holdings.term, holdings.boot_id)
        expected = (leadership.term, leadership.leader_boot_id)
        if seen != expected:
            raise PeerError(f"term and boot id of the leader are {seen}, expected {expected}")
        return holdings


def _log_failure(state: RetryCallState) -> None:
    level = logging.WARNING if state.attempt_number == 1 else logging.DEBUG
    _log.log(level, "cannot follow the leader: %r", state.outcome and state.outcome.exception())
