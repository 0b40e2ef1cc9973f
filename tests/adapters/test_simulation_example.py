"""The example with 1,000 PyTorch clients, and its comparison of strategies."""

import sys

import pytest

from fedjob import Job
from tests.support.repository import ROOT
from tests.support.runs import Folder, fedjob

EXAMPLE = ROOT / "examples" / "55-simulation"


@pytest.mark.timeout(600)
def test_three_strategies_learn_different_models(tmp_path):
    done = fedjob(EXAMPLE / "compare.py", "spec.rounds=10", cwd=tmp_path, program=sys.executable, timeout=500)
    assert done.returncode == 0, done.stderr
    curves = {name: tuple(map(float, values)) for name, *values in map(str.split, done.stdout.splitlines())}
    assert list(curves) == ["FedAvg", "FedAvgM", "FedAdam"]
    assert len(set(curves.values())) == 3
    assert all(last > max(first, 0.4) for first, last in curves.values())


@pytest.mark.timeout(600)
def test_vectorize_gives_the_bits_of_the_ordinary_loop(tmp_path):
    job = Job.from_yaml(EXAMPLE / "job.yaml").replace(rounds=3)
    job.run(tmp_path / "loop")
    job.replace(vectorize=True, clients_per_pod=1000).run(tmp_path / "set")
    assert Folder(tmp_path / "set").digests() == Folder(tmp_path / "loop").digests()
