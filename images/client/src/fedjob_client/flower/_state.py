"""Keep a client's ``context.state``, so that a message that is repeated after a crash finds the same state.

A Flower `ClientApp` may change that state in every training and evaluation. The state is therefore stored under the
step that left it, and each message starts from the latest earlier step.
"""

from copy import deepcopy
from pathlib import Path
from typing import TypeAlias

from flwr.app import RecordDict

from fedjob_client.flower._archive import load, save

Step: TypeAlias = tuple[int, ...]
"""Stage, round, and 0 for the training or 1 for the evaluation."""


class States:
    """Keeps the states after the last two messages: in a folder, or in memory if there is none."""

    def __init__(self, folder: Path | None) -> None:
        self._folder = folder
        self._memory: dict[Step, RecordDict] = {}

    def __bool__(self) -> bool:
        """Return whether any message has left a state."""
        return bool(self._steps())

    def before(self, step: Step) -> RecordDict:
        """Return the state that a message finds."""
        previous = self._previous(step)
        if previous is None:
            return RecordDict()
        return load(_file(self._folder, previous), "state") if self._folder else deepcopy(self._memory[previous])

    def keep(self, step: Step, state: RecordDict) -> None:
        """Store the state that a message left."""
        known = self._steps()
        if not state and not known:  # the app has never used its state
            return
        if self._folder:
            save(_file(self._folder, step), {"state": state})
        else:
            self._memory[step] = state
        needed = {step, self._previous(step)}  # the previous one in case this message is repeated
        for old in known - needed:
            if self._folder:
                _file(self._folder, old).unlink(missing_ok=True)
            else:
                del self._memory[old]

    def _previous(self, step: Step) -> Step | None:
        return max((other for other in self._steps() if other < step), default=None)

    def _steps(self) -> set[Step]:
        if self._folder is None:
            return set(self._memory)
        return {_step_of(file) for file in self._folder.glob("state-*.zip")}


def _step_of(file: Path) -> Step:
    """Return the step in a file's name, such as ``(1, 5, 0)`` for ``state-1-5-0.zip``."""
    numbers = file.stem.removeprefix("state-").split("-")
    return tuple(map(int, numbers))


def _file(folder: Path, step: Step) -> Path:
    return folder / f"state-{'-'.join(map(str, step))}.zip"
