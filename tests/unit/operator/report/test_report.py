"""``fedjob report`` for jobs without tables, and for jobs without results."""

import json
import os
import shutil

import pytest

from tests.integration.steering import invoke
from tests.released.releases import Release


def stored(tmp_path, **status):
    """Copy a run of the release, with changes of its status."""
    file = shutil.copytree(Release("0.1.0").folder / "stored/standbys", tmp_path / "run") / "job.json"
    job = json.loads(file.read_text())
    job["status"] |= {"phase": "Complete", **status}
    file.write_text(json.dumps(job))
    return job["status"]


def test_a_job_without_tables_has_metrics_methods_and_digest(tmp_path):
    status = stored(tmp_path)
    report = json.loads(invoke("report", "run", "-o", "json", cwd=tmp_path).stdout)
    (best,) = [row for row in status["recentRounds"] if row["number"] == status["best"]["round"]]
    assert report["metrics"]["overall"] == {item["name"]: item["value"] for item in best["metrics"]}
    assert (report["table1"], report["coefficients"], "for 3 rounds" in report["methods"]) == ([], [], True)
    assert invoke("report", "run", cwd=tmp_path).stdout == "wrote run-report.html\n"
    assert best["digest"] in (tmp_path / "run-report.html").read_text("utf-8")


@pytest.mark.parametrize("kind", ["html", "json", "csv"])
@pytest.mark.parametrize(("phase", "state"), [("Failed", "Failed"), ("Running", "Interrupted")])
def test_only_a_complete_job_has_a_report(tmp_path, kind, phase, state):
    stored(tmp_path, phase=phase)
    done = invoke("report", "run", "-o", kind, "--file", "out", cwd=tmp_path)
    assert (done.exit_code, done.stdout, (tmp_path / "out").exists()) == (1, "", False)
    assert f"has no results: it is {state}" in done.stderr


def test_the_columns_of_csv_are_in_the_card_and_their_warnings_are_shown(tmp_path):
    columns = {"source": "a", "model": {"count": 2, "names": ["age", "bmi"]}, "warnings": ["b: matched by position"]}
    stored(tmp_path, columns=columns)
    invoke("model", "pull", "run", "--file", "model", cwd=tmp_path)
    assert json.loads((tmp_path / "model.json").read_text())["columns"] == ["age", "bmi"]
    for command in (["watch"], ["describe"], ["report", "-o", "csv"]):
        assert invoke(*command, "run", cwd=tmp_path).stdout.count("b: matched by position") == 1


def test_an_earlier_round_is_not_taken_for_the_final_one(tmp_path):
    stored(tmp_path)
    for log in tmp_path.glob("run/*/rounds.jsonl"):
        log.write_text("".join(log.read_text().splitlines(keepends=True)[:-1]))
    done = invoke("report", "run", cwd=tmp_path)
    assert (done.exit_code, "lacks its final model" in done.stderr) == (1, True)


def test_the_ending_of_a_file_chooses_the_format(tmp_path):
    stored(tmp_path)
    invoke("report", "run", "--file", "a.json", cwd=tmp_path)
    assert "methods" in json.loads((tmp_path / "a.json").read_text("utf-8"))
    assert "pandoc" in invoke("report", "run", "--file", "a.docx", cwd=tmp_path).stderr
    assert not (tmp_path / "a.docx").exists()


def test_a_later_run_is_pointed_out(tmp_path):
    stored(tmp_path)
    shutil.copytree(tmp_path / "run", tmp_path / "run-2")
    os.utime(tmp_path / "run" / "job.json", (1, 1))
    assert "a later run in run-2" in invoke("report", "run", cwd=tmp_path).stderr
    os.utime(tmp_path / "run-2" / "job.json", (0, 0))
    assert not invoke("report", "run", cwd=tmp_path).stderr


def test_a_manifest_is_no_run(tmp_path):
    (tmp_path / "job.yaml").touch()
    assert "use the folder of a run" in invoke("report", "job.yaml", cwd=tmp_path).stderr
