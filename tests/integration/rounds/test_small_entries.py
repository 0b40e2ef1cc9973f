"""A constant that is far smaller than its neighbour has the value of a plain loop, or its job fails."""

import pytest

from fedjob import open as open_run
from tests.support.runs import Folder, fedjob
from tests.support.script_clients import script_job

SCRIPT = """\
import sys
import numpy as np
from fedjob_client import script

model = {"decay": np.array([1.0, 0.0, 0.0])}
for epoch in script.rounds(model):
    model["decay"] += [0.5, 0, float(sys.argv[1 + script.context().index])]
    epoch.report(num_examples=4)
"""


def run(folder, *steps, **spec):
    group = {"replicas": len(steps), "args": [*map(str, steps)]}
    file = script_job(folder, SCRIPT, group, rounds=2, evaluation={"modes": []}, **spec)
    return fedjob("run", file, "--dir=run", cwd=folder), Folder(folder / "run")


@pytest.mark.slow_except("plain")
@pytest.mark.parametrize("spec", [{}, {"privacy": {"secureAggregation": {}}}], ids=["plain", "masked"])
def test_a_lost_step_fails_the_job(tmp_path, spec):
    done, folder = run(tmp_path, *[3e-11] * (3 if spec else 1), **spec)
    assert (done.returncode, folder.status().reason) == (1, "ChannelLost")
    assert "rounding to multiples of 2^-30" in folder.status().message
    assert any("rounding loses the change of decay[2]" in folder.log(f"client-{index}") for index in range(3))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("steps", "strategy", "expected"),
    [((3e-11, 0.25), "FedAvg", 0.25), ((3e-11,) * 3, "Median", 6e-11)],
    ids=["another client moves it", "a median is not rounded"],
)
def test_a_step_that_arrives_does_not(tmp_path, steps, strategy, expected):
    done, folder = run(tmp_path, *steps, strategy={"name": strategy})
    assert done.returncode == 0, done.stdout + done.stderr
    assert open_run(folder.path).model()["decay"][2] == pytest.approx(expected, rel=1e-6, abs=0)
