"""``fedjob check`` does the steps that a job needs, and names those that it could not do."""

import json

import pytest

from tests.integration.cli.test_trial import CODE
from tests.support.runs import fedjob, manifest, write_manifest

pytestmark = pytest.mark.slow

SITES = [{"name": name, "replicas": 1, "data": {"path": f"{name}.csv"}} for name in ("north", "south")]
TABLES = {
    "model": {"name": "softmax"},
    "data": {"name": "table", "parameters": {"label": "ill"}},
    "clientGroups": SITES,
}


@pytest.fixture
def check(tmp_path):
    """Return a function that checks a spec, beside two tables. Nobody is ill in the first."""
    for name, classes in (("north", 1), ("south", 2)):
        rows = [f"{40 + row * 7 % 31},{row % classes}" for row in range(80)]
        (tmp_path / f"{name}.csv").write_text("\n".join(["age,ill", *rows]))
    (tmp_path / "own.py").write_text(f"{CODE}\nclass Broken(Fine):\n    def step(self):\n        return 1 / 0\n")

    def call(spec, *arguments, code=0):
        if spec:
            write_manifest(tmp_path, manifest("job", rounds=2, **spec))
        done = fedjob("check", "job.yaml", *arguments, cwd=tmp_path)
        assert done.returncode == code, done.stdout + done.stderr
        return json.loads(done.stdout) if "json" in arguments else done.stdout + done.stderr

    return call


def test_a_study_needs_no_training(check, tmp_path):
    fedjob("init", "--formula=ill ~ age", "--table=north.csv", "--table=south.csv", cwd=tmp_path)
    assert "fedjob check" in (tmp_path / "job.yaml").read_text()
    output = check(None)
    assert "site south: 80 analysed rows" in output
    assert "not checked" not in output
    assert output.endswith("checks passed: manifest, data\n")


def test_a_site_is_tried_with_the_classes_of_all_sites(check):
    output = check(TABLES)
    assert "trying north (client 0)" in output
    assert "checks passed: manifest, data, training\n" in output


def test_tables_that_do_not_fit_end_the_check(check, tmp_path):
    table = tmp_path / "south.csv"
    table.write_text(table.read_text().replace("age", "years"))
    result = check(TABLES, "-o", "json", code=1)
    assert result["passed"] == ["manifest"]
    assert result["data"]["errors"]


def test_the_storage_size_of_a_draft_does_not_excuse_a_missing_file(check, tmp_path):
    (tmp_path / "north.csv").unlink()
    assert "north.csv" in check(TABLES | {"aggregator": {"storage": {"size": "1Gi"}}}, code=2)


def test_a_missing_file_is_a_mistake_unless_the_job_is_for_a_cluster(check, tmp_path):
    (tmp_path / "north.csv").unlink()
    assert check(TABLES, "-o", "json", code=2)["problems"][0]["path"] == "spec.clientGroups[0].data.path"
    for option in ("--namespace=team", "--set=spec.clientGroups[0].image=own:1"):
        output = check(TABLES, option)
        assert "not checked: the data and the training" in output
        assert "checks passed: manifest\n" in output


def test_a_second_trainer_is_named_and_can_be_tried(check):
    groups = [{"name": name.lower(), "replicas": 1, "trainer": f"own:{name}"} for name in ("Fine", "Broken")]
    spec = {"model": {"name": "own"}, "clientGroups": groups, "evaluation": {"modes": []}}
    result = check(spec, "-o", "json")
    assert result["training"]["examples"] == 5
    assert "the trainer of group broken; --client 1 tries it" in result["notChecked"]
    assert "ZeroDivisionError" in check(spec, "--client=1", code=1)
    assert "has the clients 0 to 1" in check(spec, "--client=2", code=2)


def test_a_job_of_a_federation_can_be_tried_on_a_table_of_ones_own(check):
    group = {"name": "sites", "external": {"federation": "heart"}}
    spec = {**TABLES, "data": {"name": "patients", "parameters": {"label": "ill"}}, "clientGroups": [group]}
    spec["evaluation"] = {"modes": ["Clients"]}
    output = check(spec)
    for part in ("the federation's catalogue", "the data at the sites", "the training"):
        assert f"not checked: {part}" in output
    own_table = ("--set=spec.data.name=table", "--set=spec.data.path=south.csv", "--client=0")
    assert "checks passed: manifest, training\n" in check(spec, *own_table)
