"""Pin and install the packages that the image client-torch-cpu takes from conda-forge.

PyPI has PyTorch for Linux only with CUDA. Usage::

    conda_packages.py pin REQUIREMENTS > PINS    # leaves out what pip installs from REQUIREMENTS
    conda_packages.py install PINS FOLDER
"""
# ruff: noqa: ASYNC240, INP001, T201 - a script

import asyncio
import os
import re
import sys
from pathlib import Path
from typing import Any, Final

import rattler

CHANNELS: Final = ["conda-forge"]
PLATFORM: Final = "linux-64"
WANTED: Final = ["python 3.11.*", "pip", "pytorch * cpu_generic_*", "torchvision * cpu_*", "libblas * *openblas"]
"""The build with OpenBLAS, since MKL would add 0.7 GB."""
SYSTEM: Final = {"__unix": "0", "__linux": "4.18", "__glibc": "2.28"}
"""The oldest system that the packages have to run on, whichever machine pins them."""


def pin_of(record: Any) -> str:
    """Return the line that identifies a package's file."""
    return f"{record.name.normalized} {record.version} {record.build} sha256:{record.sha256.hex()}"


async def pin(requirements: Path) -> None:
    """Print the pins of the newest PyTorch and of all that it needs."""
    from_pip = re.findall(r"^([a-z0-9-]+)==", requirements.read_text(encoding="utf-8"), re.MULTILINE)
    system = [
        rattler.GenericVirtualPackage(rattler.PackageName(name), rattler.Version(version), rattler.BuildString("0"))
        for name, version in SYSTEM.items()
    ]
    records = await rattler.solve(CHANNELS, WANTED, platforms=[PLATFORM, "noarch"], virtual_packages=system)
    needed = [record for record in records if record.name.normalized.replace("_", "-") not in from_pip]
    print(*sorted(map(pin_of, needed)), sep="\n")


async def install(pin_file: Path, folder: Path) -> None:
    """Install exactly the pinned files. Each download is checked against its hash."""
    if str(rattler.Subdir.current()) != PLATFORM:
        sys.exit("client-torch-cpu is pinned for x86-64 only; build it with --platform linux/amd64")
    pins = pin_file.read_text(encoding="utf-8").splitlines()
    names = [line.split()[0] for line in pins]
    answers = await rattler.Gateway().query(CHANNELS, [PLATFORM, "noarch"], names, recursive=False)
    offered = {pin_of(record): record for records in answers for record in records if record.sha256}
    if missing := [line for line in pins if line not in offered]:
        sys.exit(f"conda-forge does not offer {missing[0]}; pin again with `make requirements ARGS=--upgrade`")
    await rattler.install([offered[line] for line in pins], folder, show_progress=False)


def main() -> None:
    """Run the command."""
    match sys.argv[1:]:
        case ["pin", requirements]:
            asyncio.run(pin(Path(requirements)))
        case ["install", pins, folder]:
            asyncio.run(install(Path(pins), Path(folder)))
        case _:
            sys.exit(__doc__)
    # Rattler's threads can crash Python while it shuts down: https://github.com/PyO3/pyo3-async-runtimes/issues/40
    sys.stdout.flush()
    os._exit(0)


if __name__ == "__main__":
    main()
