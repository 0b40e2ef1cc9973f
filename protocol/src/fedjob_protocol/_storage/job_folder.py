"""The format of an aggregator's folder, and the checks that come before any write. Nothing here changes a file.

The folder has the checkpoints, the round log with one line of JSON for each round, and the *manifest*, which says which
checkpoints are committed.

Every format keeps its number in the field ``format`` of ``manifest.json``, so that older programs can name it.
"""

import json
import re
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import IO, Final, TypeAlias

from pydantic import Field, ValidationError

from fedjob_protocol._codes.errors import FedJobError
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._codes.routes import __version__
from fedjob_protocol._numerics.tensors import LENGTH_BYTES, Header, parse_header, sha256_of
from fedjob_protocol.aggregator_api import (
    CHECKPOINT_FOLDER,
    ROUND_LOG_NAME,
    STATE_KEY,
    CheckpointInfo,
    ClientReplacements,
    Damage,
    RoundRecord,
    checkpoint_name,
    state_name,
)
from fedjob_protocol.wire import Message, is_absent

FORMAT: Final = 2
"""The format that this version writes. The files of format 1 are valid in it, so only the number is raised."""
MANIFEST_FILE: Final = "manifest.json"
LOCK_FILE: Final = ".lock"
LOCK_SECONDS: Final = 10.0
"""Time for a terminating predecessor to release the folder."""
_LINE = re.compile(rb'\{"round":(\d+),.*\}')

FileDigest: TypeAlias = Callable[[Path], str]
"""Returns the SHA-256 of a file."""


class FolderError(FedJobError):
    """The folder cannot be used; nothing in it was changed. ``reason`` is for the job's status."""

    def __init__(self, reason: Reason, message: str) -> None:
        super().__init__(message)
        self.reason = reason


class FolderManifest(Message):
    """Content of ``manifest.json``, which decides what counts."""

    format: int = 1
    job_uid: str | None = None
    """Owner of the folder; ``None`` until the first round is opened."""
    term: int = 0
    """The highest term seen."""
    committed: CheckpointInfo | None = None
    previous: CheckpointInfo | None = None
    best: CheckpointInfo | None = None
    initial: CheckpointInfo | None = Field(default=None, exclude_if=is_absent)
    """Round 0, if it is the reference of the clients' training."""
    kept: tuple[CheckpointInfo, ...] = Field(default=(), exclude_if=lambda kept: not kept)
    """The models that are never removed, oldest first. No round starts from them, so they need no strategy's state."""
    pending: RoundRecord | None = None
    """Record of the committed round; moves to the round log once it is complete."""
    stamp: int = 0
    """Term of the leader that vouches for the committed round: the one that committed it, or a later one."""
    replaced: list[ClientReplacements] = Field(default_factory=list)
    """Requests to replace clients, by index."""
    restart: int | None = Field(default=None, exclude_if=is_absent)
    """The number of the job's corrections before these rounds, if there were any."""


def check_format(path: Path) -> None:
    """Refuse a ``manifest.json`` or ``job.json`` of a newer format. A missing or damaged file passes.

    Raises:
        FolderError: ``UnsupportedFormat``.
    """
    try:
        document = json.loads(path.read_bytes())
    except (OSError, RecursionError, ValueError):
        return
    number = document.get("format") if isinstance(document, dict) else None
    if isinstance(number, int) and number > FORMAT:
        problem = f"{path} has format {number}, but fedjob {__version__} reads format {FORMAT}"
        raise FolderError(Reason.UNSUPPORTED_FORMAT, f"{problem}; nothing was changed; upgrade fedjob")


def with_checksum(content: bytes) -> bytes:
    """Return the file for a JSON object: ``{"term":1}`` becomes the line ``{"checksum":"sha256:...","term":1}``."""
    after_brace = content[1:]
    return b'{"checksum":"%b",%b\n' % (sha256_of(content).encode(), after_brace)


def _checked(file: bytes) -> bytes | None:
    """Undo `with_checksum`; return ``None`` if the checksum does not match the content."""
    prefix_length = len(with_checksum(b"{").removesuffix(b"\n"))  # all checksums have the same length
    content = b"{" + file[prefix_length:-1]
    return content if file == with_checksum(content) else None


def parse_manifest(path: Path) -> FolderManifest:
    """Read a manifest.

    Raises:
        FolderError: ``UnsupportedFormat``; ``CheckpointLost``: it is damaged.
        OSError: It cannot be read.
    """
    check_format(path)
    if (content := _checked(path.read_bytes())) is not None:
        with suppress(ValidationError):
            return FolderManifest.model_validate_json(content)
    raise FolderError(Reason.CHECKPOINT_LOST, f"{path} was changed or is damaged: its checksum differs; restore it")


def inspect_folder(folder: Path, job_uid: str | None, *, is_replica: bool = False) -> FolderManifest:
    """Return the manifest of a folder whose lock the caller holds. `newest_damage` checks its checkpoint.

    Args:
        folder: The folder; an empty or missing one is a new one.
        job_uid: The expected owner; ``None`` accepts any.
        is_replica: Allow lines in the round log that were copied without their checkpoints.

    Raises:
        FolderError: ``UnsupportedFormat``, ``ForeignVolume``, ``CheckpointLost``.
        OSError: A file cannot be read.
    """
    path = folder / MANIFEST_FILE
    if not path.exists() and (orphan := next((folder / CHECKPOINT_FOLDER).glob("round-*.safetensors"), None)):
        message = f"{orphan} exists, but {path} does not; restore it or use another folder"
        raise FolderError(Reason.CHECKPOINT_LOST, message)
    manifest = parse_manifest(path) if path.exists() else FolderManifest()
    if job_uid is not None and manifest.job_uid not in {None, job_uid}:
        message = f"the folder {folder} belongs to job {manifest.job_uid}, not to {job_uid}; use another one"
        raise FolderError(Reason.FOREIGN_VOLUME, message)
    _check_log(folder / ROUND_LOG_NAME, manifest, is_replica=is_replica)
    return manifest.model_copy(update={"job_uid": manifest.job_uid or job_uid})


def _check_log(path: Path, manifest: FolderManifest, *, is_replica: bool) -> None:
    """Check that the round log ends at the committed round, or after a crash at the one before."""
    committed = -1 if manifest.committed is None else manifest.committed.round
    ends = line_ends(path)
    if is_replica:
        ends = ends[: committed + 1]
    logged = len(ends) - 1  # the first line is that of round 0
    is_record_pending = logged == committed - 1 and manifest.pending is not None
    if logged != committed and not is_record_pending:
        message = f"{path} ends at round {logged}, not at {committed}; restore the file"
        raise FolderError(Reason.CHECKPOINT_LOST, message)
    if ends:
        last_line_start = ends[-2] if len(ends) > 1 else 0
        with path.open("rb") as file:
            file.seek(last_line_start)
            try:
                RoundRecord.model_validate_json(file.readline())
            except ValidationError as error:
                raise _wrong_line(path, logged) from error


def line_ends(path: Path) -> list[int]:
    """Return the offset after each complete line of a round log.

    Raises:
        FolderError: ``CheckpointLost``: a line is damaged or a round is missing.
        OSError: The file cannot be read.
    """
    ends = [0]
    with suppress(FileNotFoundError), path.open("rb") as file:
        for number, line in enumerate(file):
            if not line.endswith(b"\n"):
                break
            match = _LINE.fullmatch(line, 0, len(line) - 1)
            if match is None or int(match[1]) != number:
                raise _wrong_line(path, number)
            ends.append(ends[-1] + len(line))
    return ends[1:]


def _wrong_line(path: Path, number: int) -> FolderError:
    message = f"line {number + 1} of {path} is not the record of round {number}; restore the file"
    return FolderError(Reason.CHECKPOINT_LOST, message)


def newest_damage(folder: Path, manifest: FolderManifest, digest_of: FileDigest = sha256_of) -> Damage | None:
    """Return what is wrong with the newest checkpoint; ``None`` if a job can continue from it.

    Raises:
        FolderError: ``CheckpointLost``: the checkpoint before it is not intact either.
        OSError: A file cannot be read.
    """
    problem = checkpoint_problem(folder, manifest.committed, digest_of) if manifest.committed else None
    if problem is None:
        return None
    previous = manifest.previous
    if previous is None or checkpoint_problem(folder, previous):
        raise FolderError(Reason.CHECKPOINT_LOST, f"{problem}; restore the file or start another job")
    file = folder.absolute() / checkpoint_name(previous.round)
    return Damage(problem=problem, intact_round=previous.round, intact_file=str(file))


def checkpoint_problem(folder: Path, info: CheckpointInfo, digest_of: FileDigest = sha256_of) -> str | None:
    """Return how a checkpoint or its strategy's state differs from what was committed; ``None`` if neither does."""
    path = folder / checkpoint_name(info.round)
    if problem := _file_problem(path, info.digest, "checkpoint", digest_of):
        return problem
    with path.open("rb") as file:
        state_digest = file_header(file, info.bytes).metadata.get(STATE_KEY)
    if state_digest is None:
        return None
    return _file_problem(folder / state_name(info.round), state_digest, "strategy's state", digest_of)


def file_header(file: IO[bytes], total_bytes: int) -> Header:
    """Read the header of a file that was written here, or whose digest was verified.

    Raises:
        OSError: The file cannot be read.
    """
    head = file.read(LENGTH_BYTES)
    head += file.read(int.from_bytes(head, "little"))
    return parse_header(head, total_bytes)


def _file_problem(path: Path, expected: str, kind: str, digest_of: FileDigest) -> str | None:
    try:
        digest = digest_of(path)
    except FileNotFoundError:
        return f"the {kind} {path} is missing"
    return None if digest == expected else f"the {kind} {path} is damaged: it has {digest}, not {expected}"
