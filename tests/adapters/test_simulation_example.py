"""The example with 1,000 PyTorch clients, and its comparison of strategies."""

import sys

import pytest

from tests.support.repository import ROOT
from tests.support.runs import fedjob

EXAMPLE = ROOT / "examples" / "55-simulation"


@pytest.mark.timeout(600)
def test_three_strategies_learn_different_models(tmp_path):
    done = fedjob(EXAMPLE / "compare.py", "spec.rounds=10", cwd=tmp_path, program=sys.executable, timeout=500)
    assert done.returncode == 0, done.stderr
    curves = {name: tuple(map(float, values)) for name, *values in map(str.split, done.stdout.splitlines())}
    assert list(curves) == ["FedAvg", "FedAvgM", "FedAdam"]
    assert len(set(curves.values())) == 3
    assert all(last > max(first, 0.4) for first, last in curves.values())
