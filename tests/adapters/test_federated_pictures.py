"""Three sites fine-tune a base on their pictures, with the commands of the guides and without a hub of models."""

import csv

import pytest
import yaml

from tests.adapters.tiny_bases import write_base
from tests.support.federations import Agent, Consortium, confirm
from tests.unit.client.policy.example_member import BASE, MARKER, write_pictures

CLASSES = {"north": ("red", "green", "blue"), "south": ("red", "green", "blue"), "east": ("red", "green")}


def join(heart, base):
    hub = heart.hub
    heart.command("federation", "invite", "heart", *CLASSES)
    for seed, (name, classes) in enumerate(CLASSES.items()):
        scans = write_pictures(heart.folder / name / "scans", dict.fromkeys(classes, 30), seed)
        invitation, approval = heart.home / f"{name}.invitation", "Ask" if name == "east" else "Policy"
        agent = Agent(scans.parent, invitation, scans, "--base", f"{BASE}={base}", approval=approval, data="scans")
        heart.agents[name] = heart.enter_context(agent)
    for name, agent in heart.agents.items():
        agent.wait_until(lambda name=name: hub.catalogue().sites.get(name), f"the offer of {name}")
    confirm(heart.agents)


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_three_sites_fine_tune_a_base_under_secure_sums(tmp_path, monkeypatch):
    monkeypatch.setenv("HF_HUB_OFFLINE", "1")
    base = write_base("vit", tmp_path / "base")
    with Consortium(tmp_path) as heart:
        join(heart, base)
        assert "classes of scans: green, red (east)" in heart.command("federation", "show", "heart").stdout
        settings = "--set", "spec.rounds=4", "--set", "spec.training={learningRate: 0.01, epochs: 3, batchSize: 8}"
        heart.command("init", "--federation", "heart", "--data", "scans", "--base", f"{BASE}={base}", *settings)
        document = yaml.safe_load((heart.home / "job.yaml").read_text())
        assert document["spec"]["data"]["parameters"] == {"classes": ["blue", "green", "red"]}
        run, east = heart.run(document), heart.agents["east"]
        east.wait_until(lambda: heart.verdicts("study").get("east") == "AwaitingApproval", "the job")
        shown = east.command("show", "study").stdout
        assert f"Base: {BASE}" in shown
        assert f"The folder {base} has that digest" in shown
        east.command("approve", "study")
        heart.complete(run)
        assert (east.results("study") / "model.safetensors").is_file()
        east.wait_until((east.results("study") / "report.html").is_file, "the report")
        assert "There were 3 classes" in (east.results("study") / "report.html").read_text(encoding="utf-8")

        new = write_pictures(tmp_path / "new", {"red": 3, "green": 3, "blue": 3}, seed=9)
        rows = [*csv.DictReader(east.command("predict", "study", new).stdout.splitlines())]
        assert [row["prediction"] for row in rows] == [*["blue"] * 3, *["green"] * 3, *["red"] * 3]
        updates = [line for line in east.audit() if line["task"] == "train" and line["sent_bytes"]]
        assert {(line["base"], line["privacy"]["masked"]) for line in updates} == {(BASE, "Update")}
    for file in (file for file in heart.home.rglob("*") if file.is_file()):
        assert MARKER.encode() not in file.read_bytes(), file
