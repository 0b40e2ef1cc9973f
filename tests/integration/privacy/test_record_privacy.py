"""Differential privacy for records in real programs: a run, a trial, and a member with a ledger."""

import json
import re

import pytest

from fedjob_protocol._privacy import accountant
from tests.integration.manual.test_examples import EXAMPLES, accuracy
from tests.support.outside import hand_started
from tests.support.runs import PROGRAMS, Folder, fedjob, live_run, manifest, write_manifest
from tests.support.tcp_ports import free_port
from tests.unit.client.differential.jobs import a_site, privacy

EXAMPLE = EXAMPLES / "81-record-privacy.yaml"
POLICY = """
data: {patients: {path: patients.csv, label: outcome, classes: 2}}
trainers: [builtin:softmax]
require: {recordPrivacy: {patients: {epsilon: 4.5}}}
"""


def run(folder, *changes):
    arguments = [part for change in changes for part in ("--set", change)]
    done = fedjob("run", EXAMPLE, *arguments, "--dir", "run", "-o", "json", cwd=folder)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout.splitlines()[-1])["status"]


def test_the_example_learns_within_its_budget(tmp_path):
    status = run(tmp_path)
    assert (status["phase"], status["rounds"]["committed"]) == ("Complete", 20)
    assert accuracy(status) > 0.8
    assert 3.9 < status["privacy"]["epsilon"] <= 4
    contributions = [each for record in Folder(tmp_path / "run").rounds()[1:] for each in record.contributors]
    assert [(each.metrics, each.epochs) for each in contributions] == [({}, ())] * 60


@pytest.mark.slow
def test_clients_of_a_host_end_the_job_when_the_budget_is_spent(tmp_path):
    status = run(tmp_path, "spec.clientGroups[0].clientsPerPod=3", "spec.privacy.differential.maxEpsilon=1.6")
    assert "PrivacyBudgetSpent" in {condition["reason"] for condition in status["conditions"]}
    assert status["rounds"]["committed"] == accountant.trainings_within(60 / 479, 2.08, 8, 1e-5, 1.6) > 1


@pytest.mark.slow
def test_a_trial_trains_with_noise_and_reports_refusals(tmp_path):
    tried = fedjob("try", EXAMPLE, cwd=tmp_path)
    assert (tried.returncode, "no ledger is charged" in tried.stdout) == (0, True), tried.stderr
    refused = fedjob("try", EXAMPLES / "51-scikit-learn/job.yaml", "--set", f"spec.privacy={privacy()}", cwd=tmp_path)
    assert refused.returncode == 1
    assert re.fullmatch(r"fedjob: privacy.differential: .* fedjob has to run the loop; .*\n", refused.stderr)


def of_patients(folder, **data):
    """Return the changes for a logistic regression on a file, in which the marker decides the outcome."""
    rows = [f"{number % 7},{number % 4 - 1.5},{int(number % 4 > 1)}" for number in range(2000)]
    (folder / "patients.csv").write_text("\n".join(["age,marker,outcome", *rows]), encoding="utf-8")
    given = {"path": str(folder / "patients.csv"), "parameters": {"label": "outcome", "classes": 2}} | data
    return ("spec.model.name=logistic", "spec.rounds=2", *(f"spec.data.{key}={value}" for key, value in given.items()))


@pytest.mark.slow
def test_a_model_of_a_table_learns_with_the_columns_of_the_manifest(tmp_path):
    columns = "spec.privacy.columns=[{name: marker, mean: 0, scale: 1}]"
    assert accuracy(run(tmp_path, *of_patients(tmp_path, name="table"), columns)) > 0.9


@pytest.mark.slow
def test_the_status_does_not_quote_a_file_that_cannot_be_read(tmp_path):
    changes = [part for change in of_patients(tmp_path, name="csv") for part in ("--set", change)]
    with (tmp_path / "patients.csv").open("a", encoding="utf-8") as file:
        file.write("\nzanzibar,1,1")
    done = fedjob("run", EXAMPLE, *changes, "--set", "spec.evaluation.modes=[]", "--dir", "run", cwd=tmp_path)
    folder = Folder(tmp_path / "run")
    assert done.returncode == 1
    assert "only its log has the details" in (status := folder.status().model_dump_json())
    assert "zanzibar" not in status
    assert any(b"zanzibar" in file.read_bytes() for file in folder.path.rglob("*.log"))


@pytest.fixture
def site(tmp_path):
    """Return a function that runs a command of a site's administrator; the job has one step per round."""
    a_site(tmp_path)
    (tmp_path / "site.yaml").write_text(POLICY, encoding="utf-8")
    job = manifest(
        "study",
        rounds=9,
        model={"name": "softmax"},
        data={"name": "patients"},
        training={"batchSize": 40},
        privacy=privacy(),
        evaluation={"modes": []},
        clientGroups=[{"name": "hospitals", "external": {"minClients": 1}}],
    )
    write_manifest(tmp_path, job)
    options = ("--site", "site.yaml", "--state-dir", "state")
    return lambda *words: fedjob(*words, *options, cwd=tmp_path, program=str(PROGRAMS / "fedjob-client"))


@pytest.mark.slow
def test_a_site_creates_its_ledger_once_and_checks_a_job_for_free(site):
    missing = site("check", "job.yaml")
    assert (missing.returncode, "`fedjob-client ledger create patients`" in missing.stdout) == (1, True)
    assert "(it has: patients)" in site("ledger", "create", "people").stderr
    assert site("ledger", "create", "patients").returncode == 0
    assert "exists and stays as it is" in site("ledger", "create", "patients").stderr
    checked = site("check", "job.yaml").stdout
    assert f"would spend: epsilon {accountant.spent(1, 2, 9, 1e-5):.4g} at delta 1e-05 in 9 of 9 rounds" in checked
    assert "the budget ends the job after 3 rounds" in checked
    assert "an evaluation would be refused" in checked
    assert site("ledger", "show").stdout.startswith("patients: epsilon 0 of 4.5 at delta 1e-05, order 6\n")


@pytest.mark.slow
def test_the_budget_of_a_site_ends_a_job_and_its_audit_log_has_the_proof(site, tmp_path):
    assert site("ledger", "create", "patients").returncode == 0
    address = f"127.0.0.1:{free_port()}"
    options = ("--site", str(tmp_path / "site.yaml"), "--state-dir", str(tmp_path / "state"))
    with (
        live_run(tmp_path / "job.yaml", tmp_path / "run", "--listen", address) as job,
        hand_started(tmp_path, f"http://{address}", 1, *options),
    ):
        assert job.finish() == 0, job.output
    assert job.folder.committed() == 3
    audit = [json.loads(line) for line in (tmp_path / "state" / "audit.jsonl").read_text().splitlines()]
    proofs = [line["privacy"] for line in audit if line["task"] == "train"]
    assert [proof["epsilon"] for proof in proofs] == [accountant.spent(1, 2, steps, 1e-5) for steps in (1, 2, 3)]
    shown = site("ledger", "show").stdout
    assert f"patients: epsilon {proofs[-1]['site_epsilon']:.4g} of 4.5" in shown
    assert ": 3 steps" in shown
    refused = site("check", "job.yaml")
    assert (refused.returncode, "one round would bring it to" in refused.stdout) == (1, True)
