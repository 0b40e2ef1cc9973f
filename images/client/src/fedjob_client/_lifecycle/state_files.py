"""Read and write the files that hold a trainer's state between steps.

A step that changes the state leaves a file in the client's folder: ``trainer-3-0.state`` after the training of round 3,
``trainer-3-1.state`` after its evaluation. A step starts from the last file before it. That file is kept beside the new
one, so a step that is repeated after a crash starts from the same state. A file is an xxh3-128 checksum, followed by
the fields of `Kept` as a pickled dict.
"""

import os
import pickle
import re
from dataclasses import dataclass, field, fields
from functools import cached_property
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final, TypeAlias

import xxhash
from typing_extensions import override

from fedjob_client.errors import ColumnError, DataError
from fedjob_protocol._storage.durable import write_durably

Step: TypeAlias = tuple[int, int]
"""Round and phase. The initial model is the training of round 0."""
TRAINING, EVALUATION, EXTRA_EVALUATION = range(3)

INITIAL_STEP: Final[Step] = (0, 0)
NAME: Final = re.compile(r"trainer-(\d+)-(\d+)\.state")
CHECKSUM_BYTES: Final = 16
REMEDY: Final = "start a new job from the last model, with model.initFrom"


@dataclass(frozen=True, slots=True, kw_only=True)
class Kept:
    """The difference between a client's trainer and a new one."""

    changed: list[str] = field(default_factory=list)
    """The names of the attributes that are new or have changed."""
    values: bytes = b""
    """The pickled values of the changed attributes."""
    removed: list[str] = field(default_factory=list)
    """The names of the attributes that the trainer has deleted."""
    shared: dict[str, list[int]] = field(default_factory=dict)
    """For each attribute, the positions among its objects of those that all clients share, such as a global data set.
    `values` refers to objects by position, so a new trainer has to skip the same ones when it counts."""
    generators: dict[str, Any] = field(default_factory=dict)
    """The states of the global random generators that the trainer has drawn from."""
    is_explicit: bool = False
    """`values` is the result of ``state_dict``, and `changed` has its keys."""
    since: int | None = None
    """The round in which the client's state began. If the job sees it change, the earlier state was lost."""
    trained: int = 0
    """The last round whose training has changed the state. If the job knows of a later one, this is an old copy."""
    device: str | None = None
    """The trainer's device of PyTorch, such as ``cpu`` or ``cuda:1``, if it is known."""
    rates: dict[str, float] = field(default_factory=dict)
    """The learning rates that the constructor had set."""
    rate_origins: dict[str, str] = field(default_factory=dict)
    """The attributes with further learning rates, each with the fingerprint of the code that has created it."""

    @property
    def has_values(self) -> bool:
        """True if the trainer itself differs from a new one."""
        return bool(self.changed or self.removed)


NOTHING: Final = Kept()


def is_evaluation(step: Step) -> bool:
    """Return whether a step is the evaluation of a round's model."""
    _, phase = step
    return phase > 0


def is_training(step: Step | None) -> bool:
    """Return whether a step is the training of a round."""
    return step is not None and step > INITIAL_STEP and not is_evaluation(step)


def write_error(folder: Path, cause: str | None) -> ColumnError:
    """Return the error for a state that its disk has not taken."""
    problem = f"cannot write the trainer's state: {cause}"
    remedy = "make room in the state directory; for a pod, expand its claim, and raise spec.clientState.size"
    return ColumnError(f"{problem} ({folder}); {remedy}", f"{problem}; {remedy}")


class StateFiles:
    """One step's view of a client's folder. Raises `DataError` if a file cannot be read or written.

    The ``job_digest`` identifies trainer, data and privacy settings. A file of another one counts as empty;
    ``None`` accepts all.
    """

    def __init__(self, folder: Path, step: Step, job_digest: str | None = "") -> None:
        self._folder = folder
        self._step = step
        self._job_digest = job_digest
        self._steps = self._list()
        is_late = is_evaluation(step) and any(other > step for other in self._steps)
        self.only_reads = is_late or step[1] == EXTRA_EVALUATION
        """True for an evaluation that later steps do not build on. It gets the newest state, and leaves none."""
        candidates = self._steps if self.only_reads else {other for other in self._steps if other < step}
        self.previous = max(candidates, default=None)
        """The step that has left `kept`."""

    @cached_property
    def kept(self) -> Kept:
        """The state that the step starts from."""
        return NOTHING if self.previous is None else self._read(self.previous)

    def leave(self, kept: Kept | None) -> Step | None:
        """End the step with a new state, or ``None`` for the one that it found; return the step that holds it."""
        already_read = vars(self).get("kept")  # the cached property; the file is not read just to compare
        if kept is None or kept == already_read:
            self._remove(self._steps - {self.previous})
            return self.previous
        self._remove(self._steps - {self.previous, self._step})  # first, to make room
        self._write(kept)
        return self._step

    def unfit(self, problem: str) -> DataError:
        """Return the error for a state that does not fit the trainer."""
        return DataError(
            f"the state in {self._folder} does not fit the trainer: {problem}; undo its change, or {REMEDY}"
        )

    def _list(self) -> set[Step]:
        try:
            names = os.listdir(self._folder)  # noqa: PTH208 - several times as fast
        except FileNotFoundError:
            names = []
        except OSError as error:
            raise DataError(f"cannot read the trainer's state in {self._folder}: {error}") from error
        return {(int(match[1]), int(match[2])) for match in map(NAME.fullmatch, names) if match}

    def _read(self, step: Step) -> Kept:
        file = self._file(step)
        try:
            data = memoryview(file.read_bytes())
        except OSError as error:
            raise DataError(f"cannot read the trainer's state from {file}: {error}") from error
        checksum = data[:CHECKSUM_BYTES]
        payload = data[CHECKSUM_BYTES:]
        if xxhash.xxh3_128_digest(payload) != checksum:
            raise DataError(f"the trainer's state in {file} is damaged; restore it, or {REMEDY}")
        content = pickle.loads(payload)  # noqa: S301 - written by this client, never received
        job_digest = content.pop("job_digest", "")
        return Kept(**content) if self._job_digest in (None, job_digest) else NOTHING

    def _write(self, kept: Kept) -> None:
        content = {item.name: getattr(kept, item.name) for item in fields(kept)} | {"job_digest": self._job_digest}
        parts: list[bytes] = []  # pickle hands over large values as they are, whereas `dumps` would copy them
        pickle.dump(content, SimpleNamespace(write=parts.append), pickle.HIGHEST_PROTOCOL)
        checksum = xxhash.xxh3_128()
        for part in parts:
            checksum.update(part)
        try:
            self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)  # a state may hold examples
            write_durably(self._file(self._step), [checksum.digest(), *parts], temporary=self._folder / "trainer.new")
        except OSError as error:
            raise write_error(self._folder, error.strerror) from error

    def _remove(self, steps: set[Step]) -> None:
        try:
            for step in sorted(steps):
                self._file(step).unlink(missing_ok=True)
        except OSError as error:
            raise DataError(f"cannot delete an old state of the trainer in {self._folder}: {error}") from error

    def _file(self, step: Step) -> Path:
        round_number, phase = step
        return self._folder / f"trainer-{round_number}-{phase}.state"


class StatesInMemory(StateFiles):
    """Stands in for the folder of a client that has none, so that it can repeat a step."""

    def __init__(self, states: dict[Step, Kept], step: Step) -> None:
        self._states = states
        super().__init__(Path("memory"), step)

    @override
    def _list(self) -> set[Step]:
        return set(self._states)

    @override
    def _read(self, step: Step) -> Kept:
        return self._states[step]

    @override
    def _write(self, kept: Kept) -> None:
        self._states[self._step] = kept

    @override
    def _remove(self, steps: set[Step]) -> None:
        for step in steps:
            self._states.pop(step, None)
