"""The pinned requirements have wheels on the systems that this machine is not."""

import shutil
import subprocess
import sys

import pytest

from tests.support.repository import ROOT

LAPTOPS = ["x86_64-apple-darwin", "aarch64-apple-darwin", "x86_64-pc-windows-msvc"]
GPU_IMAGES = ["image-client-cuda", "image-client-torch"]
CASES = [
    *((name, system, python) for system in LAPTOPS for name, python in (("run", "3.11"), ("dev", "3.13"))),
    *((name, "x86_64-manylinux_2_36", f"3.{minor}") for name in GPU_IMAGES for minor in range(11, 16)),
]
CPU_IMAGES = sorted({file.stem for file in ROOT.glob("requirements/image-*.txt")} - set(GPU_IMAGES))
RELEASED_FOR_ARM = [(name, "aarch64-manylinux_2_36", "3.11") for name in CPU_IMAGES]
"""The glibc and Python of the default base image."""


@pytest.mark.skipif(not shutil.which("uv"), reason="needs uv, which evaluates markers for other systems")
@pytest.mark.parametrize(
    ("name", "system", "python"), [*RELEASED_FOR_ARM, *(pytest.param(*case, marks=pytest.mark.slow) for case in CASES)]
)
def test_every_pin_has_a_wheel(name, system, python, tmp_path):
    command = ["uv", "pip", "install", "--dry-run", "--no-deps", "--only-binary", ":all:", "--target", tmp_path]
    command += ["--python", sys.executable, "--python-platform", system, "--python-version", python]
    done = subprocess.run([*command, "-r", ROOT / f"requirements/{name}.txt"], capture_output=True, check=False)
    assert done.returncode == 0, done.stderr.decode()
