"""A script reads its group's values, and `fedjob describe` proposes them from the times of a real run."""

import json

import pytest

from tests.support.runs import Folder, fedjob
from tests.support.script_clients import script_job

SCRIPT = """\
import time
import numpy as np
from fedjob_client import script

model = {"w": np.zeros(2)}
for epoch in script.rounds(model):
    steps = epoch.config.local_steps
    time.sleep(1.1 if script.context().group == "slow" else 0)
    model["w"] += steps
    epoch.report(num_examples=10, metrics={"steps": steps, "batch": epoch.config.batch_size})
"""


@pytest.mark.slow
def test_a_script_trains_with_the_values_of_its_group_and_describe_proposes_new_ones(tmp_path):
    common = {"replicas": 1, "trainer": "train.py"}
    groups = [common | {"name": "slow"}, common | {"name": "fast", "training": {"localSteps": 6, "batchSize": 4}}]
    file = script_job(tmp_path, SCRIPT, training={"localSteps": 2}, clientGroups=groups)
    done = fedjob("run", file, "--dir", "run", cwd=tmp_path)
    assert done.returncode == 0, done.stderr
    folder = Folder(tmp_path / "run")
    metrics = {update.client: update.metrics for update in folder.rounds()[-1].contributors}
    assert metrics == {0: {"steps": 2, "batch": 32}, 1: {"steps": 6, "batch": 4}}
    assert not folder.status().warnings

    proposal = json.loads(fedjob("describe", "run", "-o", "json", cwd=tmp_path).stdout)["proposal"]
    assert proposal["training"].keys() == {"fast"}
    assert proposal["training"]["fast"]["localSteps"] > 6
