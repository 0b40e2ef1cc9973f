"""Jobs of a standing federation give the results of `--listen`, one after the other and at once."""

import hashlib
import io
import json

import pandas as pd
import pytest
import yaml

from tests.integration.federation.jobs import training, waiting_message
from tests.support.federations import FORMULA, MARKER, SITES, Consortium, at_each, confirm, listening_digest
from tests.support.runs import Folder

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def heart(tmp_path_factory):
    with Consortium(tmp_path_factory.mktemp("heart")) as consortium:
        consortium.join(SITES)
        confirm(consortium.agents)
        yield consortium


def files(heart):
    return {name: agent.file for name, agent in heart.agents.items()}


def test_a_drafted_study_has_the_digest_of_listen_and_reaches_every_site(heart, tmp_path):
    formula = FORMULA.replace("strata(.site)", ".site")  # which can predict
    for agent in heart.agents.values():
        agent.command("set", "statistics.allowSiteEstimates=true")
    for name, agent in heart.agents.items():
        has_consent = lambda name=name: "allowSiteEstimates" in heart.hub.catalogue().sites[name].consents  # noqa: E731
        agent.wait_until(has_consent, f"the consent of {name}")
    heart.command("init", "--federation", "heart", "--data", "patients", "--formula", formula)
    heart.command("run", "job.yaml", "--dir", "first")
    document = yaml.safe_load((heart.home / "job.yaml").read_text())
    digest = Folder(heart.home / "first").status().model.digest

    assert digest == listening_digest(tmp_path, document, files(heart))
    report = json.loads(heart.command("report", "first", "-o", "json").stdout)
    for agent in heart.agents.values():
        results = agent.results(document["metadata"]["name"])
        assert f"sha256:{hashlib.sha256((results / 'model.safetensors').read_bytes()).hexdigest()}" == digest
        assert json.loads((results / "report.json").read_bytes()) == report
        sums = [line for line in agent.audit() if line["task"] in {"survey", "analyse"} and line["sent_bytes"]]
        assert {tuple(line["privacy"]["listed"]) for line in sums} == {tuple(sorted(SITES))}
    seen = b"".join(file.read_bytes() for file in heart.home.rglob("*") if file.is_file())
    assert b"weight" in seen
    assert MARKER.encode() not in seen
    assert b"patient_id" not in seen
    at_site = agent.command("predict", "study", agent.file).stdout
    pd.read_csv(agent.file).assign(**{".site": [*heart.agents][-1]}).to_csv(tmp_path / "new.csv", index=False)
    assert at_site == heart.command("predict", "first", "--inputs", tmp_path / "new.csv", "-o", "csv").stdout
    assert pd.read_csv(io.StringIO(at_site)).prediction.notna().all()


def test_parallel_jobs_survive_the_crash_of_one_member_and_write_whole_lines(heart, tmp_path):
    north = heart.agents["north"]
    runs = [heart.run(training(name, rounds=15)) for name in ("left", "right")]
    runs[0].wait_until(lambda: all(run.folder.committed() > 0 for run in runs), "a round of both")
    left, right = (run.folder.document()["metadata"]["uid"] for run in runs)
    (member,) = [child for child in north.children() if left in str(child.open_files())]
    member.kill()

    expected = {heart.complete(run) for run in runs}
    assert expected == {listening_digest(tmp_path, training("alone", rounds=15), files(heart))}
    joins = [line["job_uid"] for line in north.audit() if line["task"] == "join"]
    assert joins.count(left) > joins.count(right) > 0


@pytest.mark.parametrize("options", [(), ("--model", "mlp", "--set", "spec.rounds=2")], ids=["logistic", "mlp"])
def test_a_site_predicts_from_its_own_units_as_the_coordinator_does_from_the_agreed_ones(tmp_path, options):
    with Consortium(tmp_path) as heart:
        heart.join(["north"], "--without-secure-aggregation", "--set", "data.patients.offer.weight.factor=2")
        north = heart.agents["north"]
        heart.command("init", "risk.yaml", "--federation", "heart", "--label", "ill", *options)
        heart.command("run", "risk.yaml")
        model = north.results("risk") / "model.safetensors"
        (north.folder / "new.csv").write_text("sex;weight;age\nmale;70,5;75\nfemale;;35\n")
        (heart.home / "new.csv").write_text("age,weight,sex\n75,141,male\n35,,female\n")

        done = north.command("predict", "risk", "new.csv")
        expected = json.loads(heart.command("predict", "runs/risk", "--inputs", "new.csv", "-o", "json").stdout)
        found = pd.read_csv(io.StringIO(done.stdout), index_col="row")
        assert [*found.iloc[:, -1]] == pytest.approx([yes for _, yes in expected["probabilities"]], abs=1e-6)
        assert "1 of 2 cells are missing" in done.stderr
        model.unlink()
        assert "has no model of job risk" in north.command("predict", "risk", "new.csv", check=False).stderr


def test_two_jobs_finish_although_the_sites_approve_them_in_opposite_orders(tmp_path):
    with Consortium(tmp_path) as heart:
        heart.join(["north", "south"], "--without-secure-aggregation", "--set", "limits.jobs=1", approval="Ask")
        north, south = heart.agents.values()
        runs = {name: heart.run(training(name, secure=False)) for name in ("left", "right")}
        for name, run in runs.items():
            run.wait_until(lambda name=name: {*heart.verdicts(name).values()} == {"AwaitingApproval"}, "both answers")
        north.command("approve", "left")
        south.command("approve", "right")
        left = runs["left"]
        left.wait_until(lambda: "south" in (text := waiting_message(left)) and "north" not in text, "the wait")
        north.command("approve", "right")
        south.command("approve", "left")

        assert len({heart.complete(run) for run in runs.values()}) == 1
        order = [line["job"] for line in north.audit() if line["task"] == "train"]
        assert order == sorted(order, key=order.index)
        assert all("left" in done.stdout for done in at_each([north, south], "jobs"))
