"""The real numba-cuda, with the pins of both GPU images, compiles and launches our kernels. None is executed."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from tests.compile.launch import CASES
from tests.support.repository import ROOT

ENVIRONMENTS = {12: ".cache/image-client-cuda", 13: ".cache/cuda13"}
HERE = Path(__file__).parent


@pytest.fixture
def launch(tmp_path):
    """Return a function that runs launch.py with a driver that only LD_LIBRARY_PATH leads to, as on GKE."""

    def run(what, cuda, capability, release=None):
        flags = [f"-DCAPABILITY={capability}", f"-DRELEASE={release or cuda * 1000}"]
        library = tmp_path / "libcuda.so.1"
        subprocess.run(["cc", "-shared", "-fPIC", *flags, "-o", library, HERE / "libcuda.c", "-ldl"], check=True)
        (tmp_path / "libcuda.so").symlink_to(library)  # Numba tries this name first, and could find a real driver
        sources = ":".join(str(ROOT / folder / "src") for folder in ("protocol", "workloads", "images/client"))
        variables = {"LD_LIBRARY_PATH": str(tmp_path), "PYTHONPATH": sources, "PATH": os.defpath}
        variables["NUMBA_CUDA_LOW_OCCUPANCY_WARNINGS"] = "0"
        command = [ROOT / ENVIRONMENTS[cuda] / "bin/python", HERE / "launch.py", what]
        done = subprocess.run(command, env=variables, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    return run


@pytest.mark.parametrize(("cuda", "capability"), [(12, 60), (12, 80), (13, 75), (13, 120)])
def test_every_kernel_compiles_to_machine_code(launch, cuda, capability):
    assert launch("kernels", cuda, capability) == [["ELF", capability]] * (2 * len(CASES) + 2 + 3)


@pytest.mark.parametrize(
    ("cuda", "capability", "release", "cause"),
    [
        (12, 80, 12000, "results differ between this GPU and the CPU"),
        (13, 80, 12080, "driver supports CUDA 12.8, but numba-cuda is installed for CUDA 13"),
        (13, 70, 13000, "compute capability 7.0"),
    ],
    ids=["wrong results", "old driver", "old card"],
)
def test_no_answer_says_gpu_if_the_kernels_do_not_work(launch, cuda, capability, release, cause):
    trained, announced, problem = launch("answers", cuda, capability, release)
    assert (trained, announced) == ("cpu", "cpu")
    assert cause in problem
