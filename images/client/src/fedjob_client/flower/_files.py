"""The files that a `ServerApp` and its clients share in the folder of a local run.

They are separate processes under ``fedjob run DIR``, and exchange Flower's messages through these files. Each stage has
a folder of its own. Its journal lets a run resume. This module only names the paths; ``number`` is a round, and
``kind`` is ``train`` or ``evaluate``.
"""

from pathlib import Path
from typing import Final

FOLDER_VARIABLE: Final = "FEDJOB_FLOWER_DIR"
"""The folder; set for clients whose `ServerApp` is running."""


class StageFiles:
    """The files of one call of a strategy's ``start``. All are written by `_archive`."""

    def __init__(self, folder: Path, stage: int) -> None:
        self.path = folder / f"stage-{stage}"
        self.journal = self.path / "journal"
        """Everything that is needed only until there is a `result`."""
        self.initial = self.journal / "initial.zip"
        """The model with which the stage starts."""
        self.result = self.path / "result.zip"

    def mailbox(self, number: int) -> Path:
        """Return the folder with the messages and replies of a round in progress."""
        return self.journal / str(number)

    def messages(self, number: int, kind: str) -> Path:
        """Return the file with the messages to all clients."""
        return self.mailbox(number) / f"{kind}.zip"

    def reply(self, number: int, kind: str, index: int) -> Path:
        """Return the file with a client's reply."""
        return self.mailbox(number) / f"{kind}-{index}.zip"

    def record(self, number: int) -> Path:
        """Return the file with the replies of a finished round, without the values of the updates."""
        return self.journal / f"round-{number}.zip"

    def model(self, number: int | None) -> Path:
        """Return the file with the model of a finished round, or with the newest one."""
        return self.journal / f"model-{number or 'newest'}.zip"
