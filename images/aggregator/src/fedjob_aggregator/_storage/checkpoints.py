"""The folder of a job: checkpoints, ``manifest.json`` and the logs.

After a crash at any moment the folder is as it was before the current step, or as it is after it.

A checkpoint's metadata hold its round and the digest of its parent, and nothing that differs between equal runs. So the
SHA-256 of the file identifies the model and its whole history. If a strategy has state, it is in a second file, whose
digest is in the metadata as well. Each later read of these files is verified too, by `checked_files`.

Order of a commit: state, checkpoint, and the manifest with the round's record, each written, fsynced and
renamed, and its folder fsynced. Only then are old checkpoints removed. A checkpoint counts once the manifest names it.

The newest round's record is *pending* in the manifest, and enters the round log when its evaluation is complete. The
*stamp* is the term of the newest checkpoint.
"""

import io
import logging
import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing, suppress
from functools import partial
from itertools import chain
from operator import attrgetter
from pathlib import Path
from typing import IO, Any, ClassVar, NamedTuple, NoReturn

from filelock import FileLock, Timeout

from fedjob_aggregator._storage.background_digest import BackgroundDigest
from fedjob_aggregator._storage.checked_files import CheckedFile, Pages
from fedjob_aggregator._storage.disk import TEMPORARY_SUFFIX, Disk
from fedjob_aggregator._storage.failure_log import FailureLog
from fedjob_aggregator._storage.round_log import RoundLogFile
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._numerics.halves import Halves, halves_among
from fedjob_protocol._numerics.tensor_description import statistics_among
from fedjob_protocol._numerics.tensors import BLOCK_BYTES, Digest, TensorSchema, header_bytes
from fedjob_protocol._storage.job_folder import (
    FORMAT,
    LOCK_FILE,
    LOCK_SECONDS,
    MANIFEST_FILE,
    FolderError,
    FolderManifest,
    check_format,
    checkpoint_problem,
    file_header,
    inspect_folder,
    newest_damage,
    with_checksum,
)
from fedjob_protocol._tables.preparation import PREPARATION_KEY
from fedjob_protocol.aggregator_api import (
    BASE_KEY,
    CHECKPOINT_FOLDER,
    FAILURE_LOG_NAME,
    PARENT_KEY,
    ROUND_KEY,
    ROUND_LOG_NAME,
    STATE_BYTES_KEY,
    STATE_KEY,
    CheckpointInfo,
    ClientReplacements,
    ModelReference,
    RoundRecord,
    checkpoint_name,
    state_name,
)

_log = logging.getLogger(__name__)


class NewState(NamedTuple):
    """State of a strategy after a round, to be written."""

    tensors: TensorSchema
    data: Iterable[bytes | memoryview]
    """The tensors' bytes, in the order of `TensorSchema.placements`. They are written as they come."""


class CheckpointStore:
    """The only writer of the folder. One thread at a time; checkpoints may be read in any thread.

    Creates the folder if it does not exist. ``job_uid`` is the expected owner; ``None`` accepts any.

    Raises:
        FolderError: ``FolderInUse``, ``ForeignVolume``, ``CheckpointLost``: a file is damaged or missing, unless
            `damage` can name an intact model;
            ``CheckpointFailed``: the folder cannot be written; ``UnsupportedFormat``.
    """

    is_replica: ClassVar[bool] = False

    def __init__(self, folder: Path, disk: Disk | None = None, *, job_uid: str | None = None) -> None:
        self.folder = folder
        self._inherited: tuple[str, dict[str, str]] = "", {}
        """The cache of `inherited`: a checkpoint's digest, and its metadata."""
        self.metadata: dict[str, str] = {}
        """Those of the checkpoint that this process has committed last."""
        self._statistics: frozenset[str] | None = None
        self.possible_variances: tuple[str, ...] = ()
        """The names of the tensors that may be variances, once `statistics` has read the model's description."""
        self._halves: Halves = {}
        self._disk = disk or Disk()
        self._pages: dict[str, Pages] = {}
        """By the name of each file that this process has written or verified: all from which a round may start."""
        self.on_damage: Callable[[str], None] = _log.error
        """Called in the reader's thread with the problem, before the read fails."""
        self.staging_folder = folder / CHECKPOINT_FOLDER
        """Folder of the checkpoints; uploads may be staged there, too."""
        self._manifest_file = folder / MANIFEST_FILE
        check_format(self._manifest_file)  # before the lock, whose file would change a folder of an unknown format
        try:
            folder.mkdir(parents=True, exist_ok=True)
            in_use = f"the folder {folder} is used by another aggregator; stop it or use another folder"
            self._lock = locked(folder, in_use)
            try:
                self.manifest = inspect_folder(folder, job_uid, is_replica=self.is_replica)
                self.damage = newest_damage(folder, self.manifest, self._digest_of)
                """If it is set, the folder is only good for its earlier models."""
                if self.damage and self.is_replica:
                    raise FolderError(Reason.CHECKPOINT_LOST, self.damage.problem)  # noqa: TRY301 - frees the lock
                self.staging_folder.mkdir(exist_ok=True)
                self._drop_damaged()
                self.tensors = self._read_tensors()
                """Tensors of the committed model; ``None`` before round 0."""
                self.log = RoundLogFile(folder / ROUND_LOG_NAME, self._disk)
                self._repair()
                self.failures = FailureLog(folder)
                self._remove(folder / (MANIFEST_FILE + TEMPORARY_SUFFIX))
                self._prune()
            except BaseException:
                self._lock.release()
                raise
        except OSError as error:
            raise FolderError(Reason.CHECKPOINT_FAILED, f"cannot use the folder {folder}: {error}") from error

    @property
    def last_round(self) -> int:
        """The committed round, or -1."""
        return -1 if self.manifest.committed is None else self.manifest.committed.round

    @property
    def record(self) -> RoundRecord | None:
        """Record of the committed round, complete or not."""
        pending = self.manifest.pending
        if pending is None or pending.round > self.log.last_round:
            return pending
        return self.log.record(pending.round)  # this copy has the evaluation

    def find(self, which: str) -> CheckpointInfo | None:
        """Return the checkpoint called ``best`` or by a round's number, if it is kept."""
        manifest = self.manifest
        kept = (manifest.committed, manifest.previous, manifest.best, manifest.initial, *manifest.kept)
        numbered = (info for info in kept if info is not None and str(info.round) == which)
        found = manifest.best if which == "best" else next(numbered, None)
        return None if self.damage and found == manifest.committed else found

    def open(self, name: str) -> IO[bytes]:
        """Open a file called `checkpoint_name` or `state_name`; it stays readable when it is removed in the meantime.

        Raises:
            OSError: It is gone; or, when it is read, it is damaged.
        """
        try:
            file = io.FileIO(f"{self.folder}/{name}")  # a `Path` costs more than the call
        except FileNotFoundError:
            if name in self._pages:
                self.on_damage(f"{self.folder / name} is missing")
            raise
        pages = self._pages.get(name)  # the readers of any other file check its digest
        return file if pages is None else CheckedFile(file, pages, self._refuse)

    def state_of(self, info: CheckpointInfo) -> CheckpointInfo | None:
        """Return round, digest and size of the strategy's state that belongs to a checkpoint, if there is any.

        Raises:
            OSError: The checkpoint cannot be read.
        """
        with self.open(checkpoint_name(info.round)) as file:
            metadata = file_header(file, info.bytes).metadata
        if STATE_KEY not in metadata:
            return None
        size = int(metadata[STATE_BYTES_KEY])
        return CheckpointInfo(round=info.round, digest=metadata[STATE_KEY], parent=None, bytes=size)

    def inherited(self) -> dict[str, str]:
        """Return the metadata that every checkpoint takes over from round 0.

        Raises:
            OSError: The committed checkpoint cannot be read.
        """
        committed = self.manifest.committed
        if committed is None:
            return {}
        cached_digest, metadata = self._inherited
        if cached_digest != committed.digest:
            with self.open(checkpoint_name(committed.round)) as file:
                metadata = inheritable(file_header(file, committed.bytes).metadata)
                self._inherited = (committed.digest, metadata)
        return metadata

    def statistics(self) -> frozenset[str]:
        """Return the names of the tensors that are measured, not learned, such as the running means of BatchNorm.

        Raises:
            OSError: The round log cannot be read.
        """
        assert self.tensors is not None
        if self._statistics is None:
            names = (tensor.name for tensor in self.tensors.tensors)
            first = self.log.record(0) or self.record  # round 0 may still be pending
            description = first.description if first else None
            self.possible_variances = (description.possible_variances if description else None) or ()
            self._halves = halves_among(self.tensors, description.halves if description else None)
            self._statistics = statistics_among(names, description)
        return self._statistics

    def halves(self) -> Halves:
        """Return the tensors that clients train in 16 bits.

        Raises:
            OSError: The round log cannot be read.
        """
        if self.tensors is not None:
            self.statistics()  # reads the description, once
        return self._halves

    def start_over(self, restart: int, members_file: Path) -> None:
        """Discard round 0, the failures and the members' indices, if they precede this correction of the job.

        Raises:
            FolderError: ``CheckpointLost``: the folder has a trained round; ``CheckpointFailed``: it cannot be written.
        """
        manifest = self.manifest
        if restart <= (manifest.restart or 0):
            return
        last_dispensable = 1 if self.is_replica else 0  # a replica may hold a round that no majority has stored
        if self.last_round > last_dispensable:
            problem = f"the job starts over, but the folder {self.folder} has round {self.last_round}"
            raise FolderError(Reason.CHECKPOINT_LOST, f"{problem}; nothing was changed; start a new job")
        try:
            self.log.truncate(-1)  # first: a log may lack its last record, but not have one too many
            self._disk.remove(self.folder / FAILURE_LOG_NAME)
            self._disk.remove(members_file)
            self.manifest = FolderManifest(job_uid=manifest.job_uid, term=manifest.term)
            self._update_manifest(restart=restart)
        except OSError as error:
            raise FolderError(Reason.CHECKPOINT_FAILED, f"cannot use the folder {self.folder}: {error}") from error
        self.tensors = None
        self.failures = FailureLog(self.folder)
        self._prune()

    def claim(self, job_uid: str, term: int) -> None:
        """Store the owner of the folder and the highest term seen.

        Raises:
            OSError: The manifest could not be written.
        """
        self._update_manifest(job_uid=job_uid, term=term)

    def replace_client(self, request: ClientReplacements) -> None:
        """Store the newest request to replace a client.

        Raises:
            OSError: The manifest could not be written.
        """
        others = (known for known in self.manifest.replaced if known.client != request.client)
        self._update_manifest(replaced=sorted([*others, request], key=attrgetter("client")))

    def commit(  # noqa: PLR0913 - the parts of a checkpoint
        self,
        round_number: int,
        tensors: TensorSchema,
        data: Iterable[bytes | memoryview],
        make_record: Callable[[CheckpointInfo], RoundRecord],
        *,
        term: int | None = None,
        base: ModelReference | None = None,
        state: NewState | None = None,
        extra: Mapping[str, str] | None = None,
        watch: Callable[[memoryview], None] | None = None,
    ) -> RoundRecord:
        """Make the next model durable together with its record.

        Args:
            round_number: The committed round + 1.
            tensors: Description of the data.
            data: In the order of `TensorSchema.placements`; written as it comes.
            make_record: Called when the checkpoint is written.
            term: Term in which this aggregator leads; ``None`` without standbys.
            base: Model that the round started from; ``None`` in round 0.
            state: The strategy's state. It is written before ``data`` is read, so that the data may depend on it.
            extra: Further metadata.
            watch: Called with the checkpoint's header, and then with each block of its data.

        Raises:
            OSError: The storage failed; nothing changed, and it may be tried again.
            Refusal: ``stale-term``: a higher term was seen.
        """
        if term is not None and term != self.manifest.term:
            raise Refusal(ErrorCode.STALE_TERM, f"term {term} is outdated: the current term is {self.manifest.term}")
        committed = self.manifest.committed
        assert round_number == self.last_round + 1  # no round is skipped, or committed twice
        if self.manifest.pending is not None:
            self.log.append(self.manifest.pending)  # a record leaves the manifest only after it is in the log
        parent = None if committed is None else committed.digest
        metadata = {ROUND_KEY: str(round_number)}
        if parent is not None:
            metadata[PARENT_KEY] = parent
        metadata.update(self.inherited())
        metadata.update(extra or {})
        if base is not None and base.digest != parent:
            metadata[BASE_KEY] = base.digest
        if state is not None:
            name = state_name(round_number)
            state_digest, size = self._write(name, state.tensors, {ROUND_KEY: str(round_number)}, state.data)
            metadata |= {STATE_KEY: state_digest, STATE_BYTES_KEY: str(size)}
        digest, total_bytes = self._write(checkpoint_name(round_number), tensors, metadata, data, watch)
        info = CheckpointInfo(round=round_number, digest=digest, parent=parent, bytes=total_bytes)
        record = make_record(info)
        initial = self.manifest.initial
        if round_number == 0:
            initial = info if record.description and record.description.is_reference else None
        kept = self._kept_with(info, record)
        self._update_manifest(
            committed=info, previous=committed, initial=initial, kept=kept, pending=record, stamp=self.manifest.term
        )
        self.tensors = tensors
        self.metadata = metadata
        self._inherited = (digest, inheritable(metadata))
        self._prune()
        return record

    def keep(self, record: RoundRecord) -> None:
        """Append the complete record of the committed round to the log; keep its checkpoint if it is the best.

        Raises:
            OSError: The storage failed; may be tried again.
        """
        self.log.append(record)
        self._keep_best(record)

    def close(self) -> None:
        """Release the folder."""
        self._lock.release()

    def _write(
        self,
        name: str,
        tensors: TensorSchema,
        metadata: Mapping[str, str],
        data: Iterable[bytes | memoryview],
        watch: Callable[[memoryview], None] | None = None,
    ) -> tuple[str, int]:
        """Write a file with tensors, and return its digest and size."""
        head = header_bytes(tensors, metadata)
        digest = BackgroundDigest()

        def blocks() -> Iterator[memoryview]:
            for part in chain([head], data):
                block = memoryview(part)
                digest.update(block)
                if watch is not None:
                    watch(block)
                yield block

        with closing(digest):
            self._store_file(name, blocks())
        return digest.digest(), len(head) + tensors.total_bytes

    def _store_file(self, name: str, blocks: Iterable[memoryview]) -> None:
        """Write a file whose digest is taken from these blocks."""
        pages = Pages()
        self._pages.pop(name, None)
        self._disk.write_new(self.folder / name, pages.taken_from(blocks))
        self._pages[name] = pages

    def _digest_of(self, path: Path) -> str:
        """Return the digest of a file, and keep the checksums of the same bytes."""
        digest = Digest()
        pages = Pages()
        with path.open("rb") as file:
            for block in pages.taken_from(map(memoryview, iter(partial(file.read, BLOCK_BYTES), b""))):
                digest.update(block)
        self._pages[path.relative_to(self.folder).as_posix()] = pages
        return digest.digest()

    def _refuse(self, problem: str) -> NoReturn:
        self.on_damage(problem)
        raise OSError(problem)

    def _kept_with(self, newest: CheckpointInfo, record: RoundRecord) -> tuple[CheckpointInfo, ...]:
        """Return the kept models once a round is the newest. A former standby may have copied later ones."""
        earlier = tuple(info for info in self.manifest.kept if info.round < newest.round)
        return (*earlier, newest) if record.is_kept else earlier

    def _keep_best(self, record: RoundRecord) -> None:
        committed = self.manifest.committed
        best = self.manifest.best
        is_new = best is None or best.digest != record.digest
        is_committed = committed is not None and committed.digest == record.digest
        if record.best and is_new and is_committed:
            self._update_manifest(best=committed)
            self._prune()

    def _update_manifest(self, **changes: Any) -> None:
        manifest = self.manifest.model_copy(update={**changes, "format": FORMAT})
        self._disk.write_new(self._manifest_file, [with_checksum(manifest.model_dump_json(by_alias=True).encode())])
        self.manifest = manifest

    def _drop_damaged(self) -> None:
        """Forget older checkpoints that are damaged: only the newest is required."""
        committed = self.manifest.committed
        for name in ("previous", "best", "initial"):
            info: CheckpointInfo | None = getattr(self.manifest, name)
            if info is None or info == committed:
                continue
            problem = checkpoint_problem(self.folder, info, self._digest_of)
            if problem is not None:
                _log.warning("dropping the %s checkpoint: %s", name, problem)
                self.manifest = self.manifest.model_copy(update={name: None})
        kept = tuple(filter(self._exists, self.manifest.kept))
        self.manifest = self.manifest.model_copy(update={"kept": kept})

    def _exists(self, info: CheckpointInfo) -> bool:
        """Return whether a kept model is there. Its readers check the digest; here that would delay every start."""
        path = self.folder / checkpoint_name(info.round)
        exists = path.is_file() and path.stat().st_size == info.bytes
        if not exists:
            _log.warning("dropping the kept model of round %d: %s is missing or damaged", info.round, path)
        return exists

    def _read_tensors(self) -> TensorSchema | None:
        committed = self.manifest.previous if self.damage else self.manifest.committed
        if committed is None:
            return None
        with self.open(checkpoint_name(committed.round)) as file:
            return file_header(file, committed.bytes).schema

    def _repair(self) -> None:
        """Make log and manifest agree: after a crash either may be one step behind."""
        log = self.log
        last = self.last_round
        pending = self.manifest.pending
        if pending is not None and log.last_round < last and not pending.expects_evaluation:
            log.append(pending)
        if last >= 0 and log.last_round == last:
            record = log.record(last)
            assert record is not None
            self._keep_best(record)

    def _prune(self) -> None:
        """Remove files that the manifest does not name: old checkpoints and leftovers of crashes."""
        kept = {
            name(info.round)
            for info in (self.manifest.committed, self.manifest.previous, self.manifest.best, self.manifest.initial)
            if info is not None
            for name in (checkpoint_name, state_name)
        }
        kept |= {checkpoint_name(info.round) for info in self.manifest.kept}
        self._pages = {name: pages for name, pages in self._pages.items() if name in kept}
        with suppress(OSError):
            for name in os.listdir(self.staging_folder):  # noqa: PTH208 - as in `open`
                is_tensor_file = name.startswith("round-") and ".safetensors" in name  # also with a temporary suffix
                if is_tensor_file and f"{CHECKPOINT_FOLDER}/{name}" not in kept:
                    self._remove(self.staging_folder / name)

    def _remove(self, path: Path) -> None:
        try:
            self._disk.remove(path)
        except OSError as error:  # harmless: tried again at the next commit
            _log.warning("cannot remove %s: %s", path, error)


def inheritable(metadata: Mapping[str, str]) -> dict[str, str]:
    """Return the part of a model's metadata that stays with it in all rounds."""
    return {name: text for name, text in metadata.items() if name == PREPARATION_KEY}


def locked(folder: Path, problem: str) -> FileLock:
    """Return the acquired lock of a folder, or raise `FolderError` with ``problem`` if another program keeps it."""
    lock = FileLock(folder / LOCK_FILE)
    try:
        lock.acquire(timeout=LOCK_SECONDS)
    except Timeout:
        raise FolderError(Reason.FOLDER_IN_USE, problem) from None
    return lock
