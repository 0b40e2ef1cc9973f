"""Site policies: allowed jobs and the information disclosed to a server."""

import json
import random
from contextlib import suppress

import pytest

from fedjob_agent._commands.program import main
from fedjob_agent._policy.policy_file import read_site
from fedjob_agent._state.audit import Entry, append_entry
from fedjob_client._policy.admission import check_epochs, permitted
from fedjob_client._policy.policy import NO_SITE
from fedjob_client.errors import ClientError, RefusedError, SettingsError
from fedjob_protocol._policy.workload import MAX_GENERATED_BYTES
from fedjob_protocol.config import ClientConfig
from tests.support.builders import at

POLICY = """
data: {patients: {name: csv, path: patients.csv, label: hba1c}, digits: {}}
trainers: [builtin:mlp, radiology.client:Net]
limits: {maxModelBytes: 64Mi, epochsPerRound: 5}
report: {metrics: [loss], errors: type}
"""


@pytest.fixture
def policy(tmp_path):
    (tmp_path / "patients.csv").write_text("age,hba1c\n50,1\n", encoding="utf-8")
    (tmp_path / "site.yaml").write_text(POLICY, encoding="utf-8")
    return tmp_path / "site.yaml"


def wanted(**changes):
    about = {"jobUid": "uid", "jobName": "job", "name": "site", "model": {"name": "mlp"}, "data": {"name": "patients"}}
    return ClientConfig.model_validate({**about, **changes})


def test_a_job_gets_the_file_and_the_label_that_the_site_chose(policy, tmp_path):
    job = wanted(data={"name": "patients", "parameters": {"classes": 2}})
    data = permitted(read_site(policy), job).data
    assert (data.name, data.path) == ("csv", str(tmp_path / "patients.csv"))
    assert data.parameters == {"label": "hba1c", "classes": 2}


@pytest.mark.parametrize(
    ("changes", "rule"),
    [
        (
            {"model": {"name": "softmax"}},
            "trainers: 'builtin:softmax' is not allowed here; list it",
        ),
        ({"epochs": 6}, "limits.epochsPerRound: 6"),
        ({"trainer": "radiology.client:Other"}, "trainers: "),
        ({"data": {"name": "mnist"}}, "data: 'mnist' is not known here"),
        (
            {"data": {"name": "patients", "parameters": {"label": "age"}}},
            "data: label of patients is set by the site",
        ),
        ({"data": {"name": "patients", "maxTrainSamples": 1}}, "data: .* cannot choose a part"),
        ({"data": {"name": "patients", "path": "/etc/passwd"}}, "data: a job cannot name files"),
    ],
)
def test_unlisted_values_are_rejected_with_the_rule(policy, changes, rule):
    with pytest.raises(RefusedError, match=f"^{rule}"):
        permitted(read_site(policy), wanted(**changes))


def test_limits_and_reports(policy):
    site = read_site(policy)
    check_epochs(site, 5)
    with pytest.raises(RefusedError, match=r"^limits.epochsPerRound: 6 epochs are more than 5"):
        check_epochs(site, 6)
    assert site.limits.max_model_bytes == 64 << 20
    assert site.shown({"loss": 0.5, "accuracy": 0.9}) == {"loss": 0.5}


@pytest.mark.parametrize(
    ("text", "expected_message"),
    [
        (
            "trainer: [builtin:mlp]",
            "trainer is not known; known: algorithms, analyses, approval, bases, code, data, .*trainers",
        ),
        ("limits: {maxModelBytes: 1 GB}", "limits.maxModelBytes: .* a size such as 64Mi"),
        ("trainers: [builtin:logistik]", "builtin:logistik is not known; available: .*logistic"),
        ("data: {patients: {name: csv, lable: hba1c}}", "data.patients: lable is not known"),
        ("data: {patients: {path: gone.csv}}", "there is no file or folder .*gone.csv"),
        ("data: [", "cannot be read"),
        ("report: {errors: all}", "report.errors: "),
    ],
)
def test_a_policy_with_a_mistake_is_refused_at_the_start(tmp_path, text, expected_message):
    (tmp_path / "site.yaml").write_text(text, encoding="utf-8")
    with pytest.raises(SettingsError, match=expected_message):
        read_site(tmp_path / "site.yaml")


WORDS = ("patients", "digits", "csv", "mnist", "own", "mlp", "softmax", "builtin:mlp", "../x", "", "label", "testPath")


def hostile(draw: random.Random) -> dict:
    """Generate a job that a server could send: known fields with mostly inconsistent values."""

    def anything(depth: int = 0) -> object:
        kind = draw.randrange(6 if depth < 2 else 4)
        if kind >= 4:
            items = {draw.choice(WORDS): anything(depth + 1) for _ in range(draw.randrange(3))}
            return items if kind == 4 else [*items.values()]
        return (draw.choice(WORDS), draw.randrange(-5, 10**9), None, draw.random())[kind]

    def some(**fields: object) -> dict:
        return {name: value for name, value in fields.items() if draw.random() < 0.2}

    parameters = {draw.choice(WORDS): anything() for _ in range(draw.randrange(3))}
    part = {"scheme": "IID", "index": 0, "count": draw.randrange(3)}
    chosen = some(path=draw.choice(WORDS), parameters=parameters, maxTrainSamples=draw.randrange(9), partition=part)
    return {
        "data": {"name": draw.choice(WORDS[:4]), **chosen},
        "model": {"name": draw.choice(WORDS[4:8]), **some(parameters={"hiddenSizes": [draw.randrange(10**5)]})},
        **some(
            trainer=draw.choice(["os:system", "radiology.client:Net", "radiology.client:Net.x"]),
            trainerPath=draw.choice(WORDS),
            modelFile=draw.choice(WORDS),
            maxModelBytes=draw.randrange(2**40),
            role=draw.choice(["Trainer", "Evaluator", "Server"]),
        ),
    }


def test_a_server_cannot_declare_a_site_stateless(policy):
    with pytest.raises(ClientError, match="does not accept stateless"):
        permitted(read_site(policy), wanted(stateless=True))


@pytest.mark.costly
def test_none_of_10_000_generated_jobs_bypasses_the_policy(policy, tmp_path):
    site, draw, accepted = read_site(policy), random.Random(17), []
    for _ in range(10_000):
        with suppress(ClientError, ValueError):
            accepted.append(permitted(site, wanted(**hostile(draw))))
    assert 100 < len(accepted) < 5000
    for job in accepted:
        is_own = job.data.path == str(tmp_path / "patients.csv")
        assert is_own or (job.data.name, job.data.path) == ("digits", None)
        assert not is_own or (job.data.parameters["label"], job.data.partition) == ("hba1c", None)
        assert not any("path" in name.lower() for name in job.data.parameters)
        assert job.trainer == "radiology.client:Net" or (job.trainer, job.model.name) == (None, "mlp")
        assert (job.trainer_path, job.model_file) == (None, None)
        assert job.max_model_bytes <= min(MAX_GENERATED_BYTES, 64 << 20)


def test_a_site_can_check_a_job_before_it_joins(policy, tmp_path, capsys):
    job = tmp_path / "job.yaml"
    spec = "{model: {name: mlp}, data: {name: digits}, training: {epochs: %d}, clientGroups: [{name: sites}]}"
    for epochs, code, answer in ((5, 0, "sites: accepted"), (6, 1, "sites: refused: limits.epochsPerRound: 6")):
        job.write_text(f"spec: {spec % epochs}", encoding="utf-8")
        assert main(["check", str(job), "--site", str(policy)], result_action="return_value") == code
        assert capsys.readouterr().out.startswith(answer)
    job.write_text("a: 1", encoding="utf-8")
    with pytest.raises(SystemExit, match="is not a valid manifest"):
        main(["check", str(job)])


def test_a_check_names_the_invalid_model_of_a_plan(policy, tmp_path):
    job = tmp_path / "job.yaml"
    job.write_text(
        "spec: {model: {name: none}, data: {name: digits}, clientGroups: [{name: sites}], strategy: "
        "{name: Study, parameters: {formula: ill ~ age, models: [{name: imputed, missing: mice}]}}}",
        encoding="utf-8",
    )
    with pytest.raises(SystemExit, match=r"spec.strategy.parameters: .*model 'imputed': missing: multiple imputation"):
        main(["check", str(job), "--site", str(policy)])


def test_the_audit_log_has_a_line_for_each_task(tmp_path):
    log = tmp_path / "audit.jsonl"
    append_entry(log, Entry(at=at(0), server="http://a", job="job", task="train", round=3, sent_bytes=17))
    append_entry(log, Entry(at=at(1), server="http://a", job="job", task="join", refused="data: no"))
    lines = [json.loads(line) for line in (tmp_path / "audit.jsonl").read_text().splitlines()]
    assert [(line["task"], line.get("round"), line.get("refused")) for line in lines] == [
        ("train", 3, None),
        ("join", None, "data: no"),
    ]
    with (tmp_path / "audit.jsonl").open("a") as file:
        file.write('{"at": "20')  # the disk was full
    append_entry(log, Entry(at=at(2), server="a", job="job", task="train"))
    assert json.loads((tmp_path / "audit.jsonl").read_text().splitlines()[-1])["task"] == "train"


def test_without_a_policy_built_in_models_and_data_are_allowed():
    assert permitted(NO_SITE, wanted(data={"name": "digits"})).data.name == "digits"
    with pytest.raises(RefusedError):
        permitted(NO_SITE, wanted())
