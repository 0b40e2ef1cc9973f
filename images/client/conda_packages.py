"""Pin and install the packages that the image client-torch-cpu takes from conda-forge.

PyPI has PyTorch for Linux only with CUDA. Usage::

    conda_packages.py pin REQUIREMENTS ARCHITECTURE > PINS    # leaves out what pip installs from REQUIREMENTS
    conda_packages.py install PREFIX FOLDER                   # reads PREFIX.ARCHITECTURE.conda for this machine
"""
# ruff: noqa: ASYNC240, INP001, T201 - a script

import asyncio
import os
import re
import sys
from pathlib import Path
from typing import Any, Final

import rattler
from rattler.exceptions import SolverError

CHANNELS: Final = ["conda-forge"]
PLATFORMS: Final = {"amd64": "linux-64", "arm64": "linux-aarch64"}
"""Conda's platforms, by Docker's name of the architecture."""
WANTED: Final = ["python 3.11.*", "pip", "pytorch * cpu_generic_*", "torchvision * cpu_*", "libblas * *openblas"]
"""The build with OpenBLAS, since MKL would add 0.7 GB."""
SYSTEM: Final = {"__unix": "0", "__linux": "4.18", "__glibc": "2.28"}
"""The oldest system that the packages have to run on, whichever machine pins them."""


def pin_of(record: Any) -> str:
    """Return the line that identifies a package's file."""
    return f"{record.name.normalized} {record.version} {record.build} sha256:{record.sha256.hex()}"


async def pin(requirements: Path, platform: str) -> None:
    """Print the pins of the newest PyTorch and of all that it needs."""
    from_pip = re.findall(r"^([a-z0-9-]+)==", requirements.read_text(encoding="utf-8"), re.MULTILINE)
    system = [
        rattler.GenericVirtualPackage(rattler.PackageName(name), rattler.Version(version), rattler.BuildString("0"))
        for name, version in SYSTEM.items()
    ]
    try:
        records = await rattler.solve(CHANNELS, WANTED, platforms=[platform, "noarch"], virtual_packages=system)
    except SolverError as error:
        sys.exit(f"cannot pin the packages from conda-forge for {platform}: {str(error).strip()}")
    needed = [record for record in records if record.name.normalized.replace("_", "-") not in from_pip]
    print(*sorted(map(pin_of, needed)), sep="\n")


async def install(prefix: str, folder: Path) -> None:
    """Install exactly the pinned files. Each download is checked against its hash."""
    platform = str(rattler.Subdir.current())
    pin_files = {name: Path(f"{prefix}.{architecture}.conda") for architecture, name in PLATFORMS.items()}
    pin_file = pin_files.get(platform)
    if pin_file is None or not pin_file.exists():
        sys.exit(f"client-torch-cpu has no pins for {platform}; run `make requirements`, or build for linux/amd64")
    pins = pin_file.read_text(encoding="utf-8").splitlines()
    names = [line.split()[0] for line in pins]
    answers = await rattler.Gateway().query(CHANNELS, [platform, "noarch"], names, recursive=False)
    offered = {pin_of(record): record for records in answers for record in records if record.sha256}
    if missing := [line for line in pins if line not in offered]:
        sys.exit(f"conda-forge does not offer {missing[0]}; pin again with `make requirements ARGS=--upgrade`")
    await rattler.install([offered[line] for line in pins], folder, show_progress=False)


def main() -> None:
    """Run the command."""
    match sys.argv[1:]:
        case ["pin", requirements, architecture] if architecture in PLATFORMS:
            asyncio.run(pin(Path(requirements), PLATFORMS[architecture]))
        case ["install", prefix, folder]:
            asyncio.run(install(prefix, Path(folder)))
        case _:
            sys.exit(__doc__)
    # Rattler's threads can crash Python while it shuts down: https://github.com/PyO3/pyo3-async-runtimes/issues/40
    sys.stdout.flush()
    os._exit(0)


if __name__ == "__main__":
    main()
