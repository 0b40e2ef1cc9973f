"""Ask Git which files of a folder are the project's, and tell its source from the rest.

Tools such as Hydra choose modules while they run, so imports do not show all that a trainer needs. A
*marker* is a hidden file without content, such as ``.project-root``, by which a program finds its folder.
"""

import os
import re
import shutil
import subprocess
from pathlib import Path, PurePosixPath
from typing import Final

from fedjob._observer import warn

TIMEOUT_SECONDS: Final = 60
_MAX_MARKER_BYTES: Final = 1024
_WITHOUT_PROGRAMS: Final = ("-c", "core.fsmonitor=", "-c", f"core.hooksPath={os.devnull}", "--no-optional-locks")
"""The folder may be a stranger's, and its repository's configuration can name programs."""


def tracked_files(folder: Path) -> list[str]:
    """Return the relative paths that Git tracks below a folder; none without Git or without a repository."""
    git = shutil.which("git")
    if git is None or not any(os.path.lexists(above / ".git") for above in (folder, *folder.parents)):
        return []
    # In a hook, these variables would describe the hook's repository.
    others = ("GIT_DIR", "GIT_INDEX_FILE", "GIT_WORK_TREE")
    environment = {name: value for name, value in os.environ.items() if name not in others}
    environment["GIT_ALLOW_PROTOCOL"] = "none"  # a partial clone may otherwise fetch, with a command of its choice
    try:
        listing = subprocess.run(  # noqa: S603 - fixed arguments
            [git, *_WITHOUT_PROGRAMS, "ls-files", "-z"],
            cwd=folder,
            env=environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=TIMEOUT_SECONDS,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        problem = str(error)
    else:
        if listing.returncode == 0:
            return sorted({os.fsdecode(name) for name in listing.stdout.split(b"\0") if name})
        problem = listing.stderr.decode(errors="replace").strip().partition("\n")[0]
    warn(f"warning: Git cannot list the files of {folder}, so only those that the trainer imports are sent: {problem}")
    return []


def is_source(name: str) -> bool:
    """Return whether a relative path may be a part of the program. Hidden files configure tools, or hold secrets."""
    return name.endswith(".py") and not any(part.startswith(".") for part in PurePosixPath(name).parts)


def is_marker(path: Path) -> bool:
    """Return whether a hidden file has nothing but comments."""
    has_marker_name = re.fullmatch(r"\.(?!git)[\w-]+", path.name)
    if not has_marker_name or not path.is_file() or path.stat().st_size > _MAX_MARKER_BYTES:
        return False
    return all(line.startswith(b"#") for line in path.read_bytes().splitlines() if line.strip())
