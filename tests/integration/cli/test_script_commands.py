"""The commands that a script's author types, from the draft to the model."""

import pytest

import fedjob as api
from tests.integration.steering import invoke
from tests.support.runs import fedjob
from tests.support.script_project import INIT, POSITION, a_script_project


@pytest.fixture
def file(tmp_path):
    assert invoke(*INIT, cwd=a_script_project(tmp_path / "project")).exit_code == 0
    return tmp_path / "project/job.yaml"


@pytest.mark.slow
def test_a_draft_runs_from_any_folder_and_keeps_its_arguments(tmp_path, file):
    done = fedjob("run", file, "--dir", "run", cwd=tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "warning" not in done.stdout + done.stderr
    assert "model pull" in done.stdout
    assert "predict" not in done.stdout
    assert api.open(tmp_path / "run").model()["w"].tolist() == [POSITION] * 2

    assert "src/run-walk.py cannot predict" in invoke("predict", "run", cwd=tmp_path).output
    assert invoke("report", "run", cwd=tmp_path).exit_code == 0
    assert "the script src/run-walk.py" in next(tmp_path.rglob("*.html")).read_text(encoding="utf-8")
    changed = fedjob("run", file, "--dir", "run", "--resume", "--set", "spec.clientGroups[0].args=[a]", cwd=tmp_path)
    assert changed.returncode == 2
    assert "spec.clientGroups[0].args" in changed.stderr


@pytest.mark.slow
def test_a_draft_is_tried_in_a_terminal_and_in_python(tmp_path, file):
    done = fedjob("try", file, "--client", "1", cwd=tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr
    assert api.Job.from_yaml(file).try_client(2)["restart"] == "Same"
