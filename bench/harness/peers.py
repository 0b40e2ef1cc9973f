"""Separate virtual environments for the programs that we compare against."""

import subprocess
import sys
import sysconfig
from pathlib import Path
from typing import Final

INSTALL_SECONDS: Final = 1800.0


def environment_with(folder: Path, requirements: list[str], *, inherit: bool = False) -> Path:
    """Return the interpreter of an environment with the given packages, creating it on first use.

    Args:
        folder: Location of the environment.
        requirements: Requirements for pip.
        inherit: Also use the packages of this interpreter, such as its PyTorch, where the environment has none.
    """
    python = folder / "bin" / "python"
    stamp = folder / "installed.txt"
    wanted = "\n".join(requirements) + "\n"
    is_installed = stamp.is_file() and stamp.read_text(encoding="utf-8") == wanted
    if not is_installed:
        subprocess.run([sys.executable, "-m", "venv", folder], check=True)
    if inherit:  # each time, since another interpreter may have created the environment
        packages = sysconfig.get_path("purelib", "venv", {"base": str(folder)})
        Path(packages, "inherited.pth").write_text(sysconfig.get_path("purelib") + "\n", encoding="utf-8")
    if is_installed:
        return python
    print(f"installing {', '.join(requirements)} into {folder}", flush=True)
    install = [str(python), "-m", "pip", "install", "--disable-pip-version-check", "--quiet", *requirements]
    subprocess.run(install, check=True, timeout=INSTALL_SECONDS)
    stamp.write_text(wanted, encoding="utf-8")
    return python
