"""Separate virtual environments for the programs that we compare against."""

import subprocess
import sys
from pathlib import Path
from typing import Final

INSTALL_SECONDS: Final = 1800.0


def environment_with(folder: Path, requirements: list[str]) -> Path:
    """Return the interpreter of an environment with the given packages, creating it on first use.

    Args:
        folder: Location of the environment.
        requirements: Requirements for pip.
    """
    python = folder / "bin" / "python"
    stamp = folder / "installed.txt"
    wanted = "\n".join(requirements) + "\n"
    if stamp.is_file() and stamp.read_text(encoding="utf-8") == wanted:
        return python
    print(f"installing {', '.join(requirements)} into {folder}", flush=True)
    subprocess.run([sys.executable, "-m", "venv", folder], check=True)
    install = [str(python), "-m", "pip", "install", "--disable-pip-version-check", "--quiet", *requirements]
    subprocess.run(install, check=True, timeout=INSTALL_SECONDS)
    stamp.write_text(wanted, encoding="utf-8")
    return python
