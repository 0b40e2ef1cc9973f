"""The user's code for a job: a folder to import from, and the modules that were made from notebook cells."""

import os
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from fedjob._errors import file_errors
from fedjob_protocol._user_code.sources import GitSource

CODE_FOLDER_ANNOTATION: Final = "fedjob.dev/code-folder"
"""The annotation in which a job on this machine records `Code.folder`."""
MODULES_FOLDER: Final = "fedjob-code"
"""Subfolder of a run with `Code.modules`."""
CHECKOUT_FOLDER: Final = "git-code"
"""Subfolder of a run with the files of ``spec.code.git``."""


@dataclass(frozen=True, slots=True)
class Code:
    """The user's code."""

    folder: Path
    """The absolute folder from which the user's modules are imported."""
    modules: Mapping[str, str] = field(default_factory=dict)
    """Source of the modules that were made from notebook cells, by file name."""
    goes_to_sites: bool = False
    """True if a submission also sends it to the sites of the job's federation."""
    git: GitSource | None = None
    """The commit that has the code in place of `folder`, for a submitted job. It is fetched when it is needed."""
    owner: object = field(default=None, compare=False)
    """An object with which a temporary `folder` ends."""

    def read(self, name: str) -> bytes | None:
        """Return the content of a module or of a file below the folder; ``None`` if there is none."""
        if name in self.modules:
            return self.modules[name].encode()
        path = self.folder / name
        # Where letter case does not count, `from net import Layer` must not find net/layer.py.
        with file_errors(path):
            is_file = os.path.isfile(path) and path.name in os.listdir(path.parent)  # noqa: PTH113, PTH208
            return path.read_bytes() if is_file else None

    def write(self, folder: Path) -> str:
        """Write the modules to a folder, and return the import path of all the code."""
        with file_errors(folder):
            for name, source in self.modules.items():
                folder.mkdir(exist_ok=True)
                (folder / name).write_text(source, encoding="utf-8")
        return f"{folder.resolve()}{os.pathsep}{self.folder}" if self.modules else str(self.folder)

    @contextmanager
    def import_path(self) -> Iterator[str]:
        """Write the modules to a temporary folder, and yield the import path of all the code."""
        with tempfile.TemporaryDirectory(prefix="fedjob-") as scratch:
            yield self.write(Path(scratch))
