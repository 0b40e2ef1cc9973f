"""The sites of a federation compare the job's model with their own, as far as their policies allow."""

import csv
import json
import shutil

import numpy as np
import pytest

from fedjob_protocol._numerics.tensors import decode
from tests.integration.federation.jobs import training
from tests.support.federations import at_each, confirm

pytestmark = pytest.mark.slow


def test_a_site_audits_its_comparison_and_gets_the_report(heart):
    heart.join(["north"], "--without-secure-aggregation", "--set", "report.localBaseline=true")
    north = heart.agents["north"]
    options = "--label", "ill", "--model", "mlp", "--set", "spec.rounds=2", "--local-baseline"
    heart.command("init", "risk.yaml", "--federation", "heart", *options)
    assert "against training alone: no clear difference at north" in heart.command("run", "risk.yaml").stdout

    report = json.loads((north.results("risk") / "report.json").read_bytes())
    (site,) = report["localBaseline"]["sites"]
    assert site["metrics"]["loss"]["difference"] == pytest.approx(0, abs=1e-6)  # it is the only site
    told = [
        line["told"]["baseline"] for line in north.audit() if line["task"] == "evaluate" and "baseline" in line["told"]
    ]
    assert [each["rounds"] for each in told] == [1, 2]
    assert told[-1]["confusion"] == site["confusion"]
    assert not [*heart.home.rglob("alone")]
    assert [*north.state.rglob("alone/model-2.safetensors")]


def test_with_secure_sums_each_site_keeps_the_figures_that_a_job_without_them_reports(heart):
    heart.join(["north", "south", "east"], "--without-secure-aggregation")
    confirm(heart.agents)
    agents = [*heart.agents.values()]

    def complete(name, *, secure, alone):
        document = training(name, secure=secure, training={"learningRate": 0.05, "localBaseline": alone})
        document["spec"]["data"]["parameters"]["ignore"] = ["weight"]
        run = heart.run(document)
        return heart.complete(run), run.folder, run.output

    digest, folder, output = complete("kept", secure=True, alone=True)  # no policy has report.localBaseline
    assert complete("usual", secure=True, alone=False)[0] == digest
    assert "against training alone: each site has its own comparison" in output
    assert not any(record.client_evaluations for record in folder.rounds())
    outside = b"".join(file.read_bytes() for file in heart.home.rglob("*") if file.is_file())

    own = [json.loads(done.stdout) for done in at_each(agents, "compare", "kept", "-o", "json")]
    for agent, found in zip(agents, own, strict=True):
        assert (found["digest"], found["roundsAlone"], found["warning"]) == (digest, 3, None)
        assert messages(agent, "kept") == messages(agent, "usual")
        sent = outside + (agent.state / "audit.jsonl").read_bytes()
        assert repr(found["metrics"]["loss"]["alone"])[:11].encode() not in sent
        assert not any(word in sent for word in (b"differenceInterval", b"no clear difference", b'"roundsAlone"'))

    at_each(agents, "set", "report.localBaseline=true")
    told_digest, folder, _ = complete("told", secure=False, alone=True)
    assert told_digest == digest
    report = json.loads((agents[0].results("told") / "report.json").read_bytes())["localBaseline"]
    for found, site, told in zip(own, report["sites"], folder.rounds()[-1].client_evaluations, strict=True):
        figures = told.baseline.model_dump(mode="json", by_alias=True, include={"metrics", "confusion", "roc"})
        assert figures == {name: found[name] for name in ("metrics", "confusion", "roc")}
        assert (found["verdict"], found["metric"]) == (site["verdict"], site["metric"])
        assert [each["round"] for each in found["history"]] == [1, 2, 3]

    south, found = agents[1], own[1]
    results = south.results("kept")
    assert json.loads((results / "report.json").read_bytes())["localBaseline"]["sites"] == []
    assert "Each site has its own comparison" in (results / "report.html").read_text(encoding="utf-8")
    check_the_own_model(south)
    for state in south.state.glob("_job-*"):  # as later jobs do
        shutil.rmtree(state)
    assert south.command("jobs").stdout.count(f"against training alone: {found['verdict']} (auc) after round 3") == 1
    assert "Confusion matrix, alone" in south.command("compare", "kept").stdout
    assert "it is in the report" in south.command("compare", "told", check=False).stderr


def messages(agent, job):
    """The kinds of a job's messages. The answers to polls differ in number and in their progress."""
    lines = [line for line in agent.audit() if line["job"] == job]
    assert not [line for line in lines if line.get("error") or line.get("refused")]
    figures = [line for line in lines if line["task"] not in ("status", "decision")]
    return {(line["task"], line.get("round"), *sorted(line.get("told") or ())) for line in figures}


def check_the_own_model(agent):
    """The export and the predictions are those of the model that the site has compared."""
    agent.command("export", "kept", "--alone", "--file", "alone.safetensors")
    own = decode((agent.folder / "alone.safetensors").read_bytes())[0]
    stored = [decode(file.read_bytes())[0] for file in agent.state.rglob("alone/model-3.safetensors")]
    shared = decode((agent.results("kept") / "model.safetensors").read_bytes())[0]
    assert own.keys() == shared.keys()
    assert all(np.array_equal(own[name], stored[0][name]) for name in own)

    rows = [*csv.DictReader(agent.file.read_text().splitlines())]
    age, is_male = (
        np.array([*map(read, rows)]) for read in (lambda at: float(at["age"]), lambda at: at["sex"] == "male")
    )

    def effect_of_age(*options):
        predicted = csv.DictReader(agent.command("predict", "kept", agent.file, *options).stdout.splitlines())
        chances = np.array([float(row["probability_yes"]) for row in predicted])
        return np.polyfit(age[is_male], np.log(chances / (1 - chances))[is_male], 1)[0]

    assert effect_of_age("--alone") / effect_of_age() == pytest.approx(own["w"][0] / shared["w"][0], rel=1e-3)
    assert own["w"][0] != pytest.approx(shared["w"][0], rel=0.01)
