"""Compile the second device, once for each version of its sources and of PyTorch. It needs Linux and g++."""

import fcntl
import hashlib
import subprocess
from importlib import metadata
from pathlib import Path

HERE = Path(__file__).parent
CACHE = HERE.parents[2] / ".cache" / "second-device"


def built() -> Path:
    """Return the folder with ``driver.so`` and ``device.so``."""
    torch = metadata.distribution("torch")
    sources = b"".join((HERE / name).read_bytes() for name in ("driver.cpp", "device.cpp"))
    folder = CACHE / f"{torch.version}-{hashlib.sha256(sources).hexdigest()[:12]}"
    folder.mkdir(parents=True, exist_ok=True)
    package = torch.locate_file("torch")
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # each worker of pytest comes here
        _compile(folder / "driver.so")
        _compile(folder / "device.so", f"-isystem{package}/include", f"-L{package}/lib", "-lc10", "-ltorch_cpu")
    return folder


def _compile(library: Path, *options: str) -> None:
    if library.exists():
        return
    source = HERE / f"{library.stem}.cpp"
    unfinished = library.with_suffix(".part")
    subprocess.run(
        ["g++", "-std=c++20", "-DNDEBUG", "-shared", "-fPIC", source, *options, "-o", unfinished], check=True
    )
    unfinished.rename(library)


if __name__ == "__main__":
    print(built())
