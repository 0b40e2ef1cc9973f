"""The files with what a client's trainer keeps. A step starts from the last one before it, also if it is repeated."""

import os
import pickle
import re
from dataclasses import dataclass, field, fields
from pathlib import Path
from typing import Any, Final, TypeAlias

import xxhash

from fedjob_client.errors import DataError
from fedjob_protocol.system import retry_while_busy

Step: TypeAlias = tuple[int, int]
"""Round, and 0 for the initial model or the training, 1 for the evaluation."""

NAME: Final = re.compile(r"trainer-(\d+)-(\d+)\.state")
CHECKSUM_BYTES: Final = 16
REMEDY: Final = "delete the client's files trainer-*.state to start it with a new trainer"


@dataclass(frozen=True, slots=True, kw_only=True)
class Kept:
    """The difference between a client's trainer and a new one."""

    changed: list[str] = field(default_factory=list)
    values: bytes = b""
    """The pickled values of the changed attributes."""
    removed: list[str] = field(default_factory=list)
    shared: dict[str, list[int]] = field(default_factory=dict)
    """By attribute: positions of the objects that were not looked into. The positions of others depend on them."""
    generators: dict[str, Any] = field(default_factory=dict)


NOTHING: Final = Kept()


class StateFiles:
    """One step's view of a client's folder. Raises `DataError` if a file cannot be read or written."""

    def __init__(self, folder: Path, step: Step) -> None:
        self._folder, self._step = folder, step
        try:
            names = os.listdir(folder)  # noqa: PTH208 - several times as fast
        except FileNotFoundError:
            names = []
        except OSError as error:
            raise DataError(f"cannot read the trainer's state in {folder}: {error}") from error
        self._steps = {(int(found[1]), int(found[2])) for found in map(NAME.fullmatch, names) if found}
        # An evaluation that comes after the next training finds its state, and must not replace it.
        self._is_late = step[1] > 0 and any(other > step for other in self._steps)
        self._previous = max((other for other in self._steps if other < step or self._is_late), default=None)
        self.kept = NOTHING if self._previous is None else self._read(self._file(self._previous))
        """The state that the step starts from."""

    def write(self, kept: Kept) -> None:
        """Store the state that the step leaves, unless it is the one that it found."""
        if self._is_late:
            return
        is_new = kept != self.kept
        try:
            if is_new:
                self._write(self._file(self._step), kept)
            for old in self._steps - {self._previous, self._step if is_new else None}:
                self._file(old).unlink(missing_ok=True)
        except OSError as error:
            raise DataError(f"cannot write the trainer's state to {self._folder}: {error}") from error

    def unfit(self, problem: str) -> DataError:
        """Return the error for a state that does not fit the trainer."""
        return DataError(
            f"the state in {self._folder} does not fit the trainer: {problem}; undo its change, or {REMEDY}"
        )

    def _read(self, file: Path) -> Kept:
        try:
            data = memoryview(file.read_bytes())
        except OSError as error:
            raise DataError(f"cannot read the trainer's state from {file}: {error}") from error
        if xxhash.xxh3_128_digest(data[CHECKSUM_BYTES:]) != data[:CHECKSUM_BYTES]:
            raise DataError(f"the trainer's state in {file} is damaged; restore it, or {REMEDY}")
        return Kept(**pickle.loads(data[CHECKSUM_BYTES:]))  # noqa: S301 - written by this client, never received

    def _write(self, file: Path, kept: Kept) -> None:
        data = pickle.dumps({item.name: getattr(kept, item.name) for item in fields(kept)}, pickle.HIGHEST_PROTOCOL)
        new = self._folder / "trainer.new"
        self._folder.mkdir(parents=True, exist_ok=True)
        with new.open("wb") as stream:
            stream.writelines((xxhash.xxh3_128_digest(data), data))
            stream.flush()
            os.fsync(stream.fileno())
        retry_while_busy(lambda: new.replace(file))

    def _file(self, step: Step) -> Path:
        return self._folder / f"trainer-{step[0]}-{step[1]}.state"
