"""Boosted trees in a standing federation, from its catalogue to the results at its sites."""

import json

import pytest

from fedjob_protocol._numerics.tensors import sha256_of
from tests.support.federations import SITES, confirm
from tests.support.runs import Folder

pytestmark = pytest.mark.slow


@pytest.mark.timeout(600)
def test_the_sites_get_the_best_trees_with_their_report(heart):
    heart.join(SITES[:3], "--set", "trainers=[builtin:trees]")
    confirm(heart.agents)
    overfitting = ("--set", "spec.model.parameters.learningRate=1", "--set", "spec.stop.patienceRounds=2")
    heart.command("init", "--federation", "heart", "--label", "ill", "--model", "trees", *overfitting)
    heart.command("run", "job.yaml", "--dir", "run")

    status = Folder(heart.home / "run").status()
    report = json.loads(heart.command("report", "run", "-o", "json").stdout)
    assert (status.reason, report["round"], report["digest"]) == (
        "NoImprovement",
        status.model.round - 2,
        status.best.digest,
    )
    assert {each["column"] for each in report["trees"]["importance"]} == {"age", "weight", "sex"}
    for agent in heart.agents.values():
        results = agent.results("study")
        assert sha256_of((results / "model.safetensors").read_bytes()) == status.best.digest
        assert json.loads((results / "report.json").read_bytes()) == report
        unmasked = [line for line in agent.audit() if line["sent_bytes"] and "masked" not in line.get("privacy", {})]
        assert {line["task"] for line in unmasked} <= {"init"}, "the manual's rule for auditors"
    assert "yes" in agent.command("predict", "study", agent.file).stdout
