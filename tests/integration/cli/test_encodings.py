"""Tables in a code page: the commands name their encoding, and so does the migration of an earlier run."""

import json

import pytest
import yaml

from tests.support.runs import fedjob

SITES = ("--table", "north.csv", "--table", "south.csv")


def table(first):
    rows = (f"{30 + n % 47},{('Köln', 'Wien')[n % 2]},{n % 3 // 2}\n" for n in range(first, first + 120))
    return "age,town,ill\n" + "".join(rows)


def succeeds(*arguments, cwd):
    done = fedjob(*arguments, cwd=cwd)
    assert done.returncode == 0, done.stderr
    return done.stdout


def as_before_encodings(document):
    for group in document["spec"]["clientGroups"]:
        group["data"].pop("parameters", None)
    return document


@pytest.mark.slow
def test_a_code_page_is_named_once_and_an_earlier_run_goes_on(tmp_path):
    (tmp_path / "north.csv").write_text(table(0), encoding="utf-8")
    (tmp_path / "south.csv").write_text(table(200), encoding="cp1252")
    init = ("init", *SITES, "--label", "ill", "--model", "mlp", "--set", "spec.rounds=1")
    assert "--encoding [SITE:]NAME" in fedjob(*init, cwd=tmp_path).stderr
    succeeds(*init, "--encoding", "south:cp1252", cwd=tmp_path)
    succeeds("run", "job.yaml", "--dir", "run", cwd=tmp_path)

    (tmp_path / "same.csv").write_text(table(200), encoding="utf-8")
    predict = ("predict", "run", "-o", "csv", "--inputs")
    expected = succeeds(*predict, "same.csv", cwd=tmp_path)
    assert succeeds(*predict, "south.csv", "--encoding", "cp1252", cwd=tmp_path) == expected

    manifest = tmp_path / "job.yaml"
    manifest.write_text(json.dumps(as_before_encodings(yaml.safe_load(manifest.read_bytes()))), encoding="utf-8")
    stored_file = tmp_path / "run/job.json"
    stored = as_before_encodings(json.loads(stored_file.read_bytes()))
    del stored["status"]["acceptedBy"]
    stored["status"].pop("acceptedSpec", None)
    stored_file.write_text(json.dumps(stored), encoding="utf-8")
    succeeds("run", "job.yaml", "--dir", "run", "--resume", "--set", "spec.rounds=2", cwd=tmp_path)
    migrated = json.loads(stored_file.read_bytes())
    assert migrated["status"]["rounds"]["committed"] == 2
    assert [group["data"].get("parameters") for group in migrated["spec"]["clientGroups"]] == [
        None,
        {"encoding": "cp1252"},
    ]
