"""Real sites approve a job once, and its repetitions need no person."""

import json

import pytest
import yaml

from fedjob_agent._approval.review import Review
from fedjob_agent._state.folder import AgentFolder
from tests.integration.federation.jobs import training
from tests.support.federations import at_each, confirm
from tests.support.repository import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

UNTIL = "--until", "2999-01-31"
TRAINER = """
import pathlib, time
import numpy as np
from fedjob_client.trainer import Update

class Own:
    def init(self, seed):
        return {{"w": np.zeros(3, np.float32)}}

    def train(self, params, config):
        while pathlib.Path({hold!r}).exists() and params["w"][0] > 0:
            time.sleep(0.05)
        return Update(params={{"w": params["w"] + 1}}, num_examples=50)

    def evaluate(self, params, config):
        return {{"loss": float(params["w"][0])}}
"""


def standing(agent):
    (entry,), _ = Review(AgentFolder(agent.state)).standing_approvals()
    return entry


def waits(heart, run, name, reason=""):
    """Wait until all sites ask for a person, for this reason."""

    def has_all_answers():
        sites = [site for view in heart.hub.view().jobs if view.name == name for site in view.sites]
        return sites and all(site.verdict == "AwaitingApproval" and reason in site.message for site in sites)

    run.wait_until(has_all_answers, f"the sites to wait: {reason}")
    return run


def test_the_recurring_example_runs_three_times_under_one_approval(heart):
    def weekly(name, origin=None, **spec):
        document = yaml.safe_load((ROOT / "examples/36-recurring/job.yaml").read_text(encoding="utf-8"))
        document["metadata"]["name"] = name
        document["spec"] |= {"rounds": 2, **spec}
        if origin:
            document["spec"]["model"]["initFrom"] = origin
        return heart.run(document)

    heart.join(["north", "south", "east"], approval="Ask")
    confirm(heart.agents)
    north = heart.agents["north"]
    first = waits(heart, weekly("first"), "first")
    at_each(heart.agents.values(), "approve", "first", *UNTIL, "--runs", 3)
    assert heart.complete(first) == heart.complete(weekly("second"))

    waits(heart, weekly("faster", training={"learningRate": 0.5}), "faster")
    assert "-> 0.5" in north.command("show", "faster").stdout
    model = (north.results("second") / "model.safetensors").read_bytes()
    (heart.home / "foreign.safetensors").write_bytes(model[:-4] + bytes(4))
    waits(heart, weekly("foreign", {"file": "foreign.safetensors"}), "foreign", "initial model is not from a job")

    north.kill()
    north.start()
    heart.complete(weekly("third", {"federatedJob": {"name": "second"}}))
    waits(heart, weekly("fourth", {"federatedJob": {"name": "third"}}), "fourth", "no run left")
    lines = [(line["job"], line["analysis"]["runsLeft"]) for line in north.audit() if "standing" in line]
    assert lines == [("first", 3), ("first", 2), ("second", 1), ("third", 0)]


def test_code_is_approved_once_for_its_best_model_too_until_that_is_revoked(heart, tmp_path):
    def own(name, **model):
        spec = {"model": {"name": "own", **model}, "data": {"name": "patients"}}
        spec["objective"] = {"metric": "loss", "mode": "Min"}
        return heart.run(training(name, trainer="own:Own", secure=False, **spec))

    heart.join(["north"], "--without-secure-aggregation", "--code", "Ask")
    north, hold = heart.agents["north"], tmp_path / "hold"
    (heart.home / "own.py").write_text(TRAINER.format(hold=str(hold)))
    first = waits(heart, own("first"), "first", "approve its code")
    north.command("approve", "first")
    final = heart.complete(first)
    assert first.folder.status().best.digest != final
    north.results("first")
    north.command("approve", "first", *UNTIL)

    hold.touch()
    second = own("second", initFrom={"federatedJob": {"name": "first", "checkpoint": "Best"}})
    second.wait_until(lambda: second.folder.committed() >= 0, "the initial model")
    assert standing(north)["runsLeft"] == 9
    north.command("reject", standing(north)["uid"])
    waits(heart, second, "second", "was revoked")
    north.wait_until(lambda: not any("--server-url" in json.dumps(each.cmdline()) for each in north.children()), "stop")

    hold.unlink()
    north.command("approve", "second")
    heart.complete(second)
