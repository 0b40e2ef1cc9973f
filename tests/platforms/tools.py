"""Programs and CRDs of other projects, from the PATH or from their Go modules."""

import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "fedjob-platforms"
# Without optimization and debug data, because compiling takes much longer than the tests.
BUILD_FLAGS = ("-mod=readonly", "-trimpath", "-buildvcs=false", "-gcflags=all=-N -l -dwarf=false", "-ldflags=-s -w")


def find_program(name: str) -> Path:
    """Return a program, named by a variable such as TRAEFIK or on the PATH; else fail."""
    if found := shutil.which(os.environ.get(name.upper()) or name):
        return Path(found).absolute()
    pytest.fail(f"no {name}: put it on the PATH, or set {name.upper()}", pytrace=False)


def go_module(name: str) -> Path:
    """Download MODULE@VERSION, and return its folder."""
    CACHE.mkdir(parents=True, exist_ok=True)
    return Path(json.loads(_go(CACHE, "mod", "download", "-json", name))["Dir"])


def go_build(package: Path, program: Path) -> Path:
    """Build a package, unless the program exists."""
    if not program.exists():
        partial = program.with_name(f"{program.name}.{os.getpid()}")
        _go(package, "build", *BUILD_FLAGS, "-o", str(partial))
        partial.replace(program)
    return program


def _go(folder: Path, *arguments: str) -> str:
    command, variables = [find_program("go"), *arguments], os.environ | {"CGO_ENABLED": "0"}
    done = subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
