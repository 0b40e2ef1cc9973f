"""A wrong manifest: exit code 2, one line per problem that names the field, and nothing was started."""

from pathlib import Path

import pytest

from tests.integration.steering import invoke
from tests.support.runs import fedjob

GOOD = """\
apiVersion: fedjob.dev/v1alpha1
kind: FederatedJob
metadata: {name: wrong}
spec:
  rounds: 2
  model: {name: softmax}
  data: {name: digits, partition: {scheme: IID}}
  training: {epochs: 1, learningRate: 0.1}
  roundPolicy: {clientsPerRound: 2, minReports: 2}
  clientGroups:
  - {name: clients, replicas: 3}
"""


@pytest.mark.parametrize("arguments", [["run", "absent.yaml"], ["run"], ["run", "job.yaml", "--set", "spec.rounds"]])
def test_a_usage_error_exits_with_code_two_and_starts_nothing(arguments, tmp_path: Path):
    (tmp_path / "job.yaml").write_text(GOOD, encoding="utf-8")
    done = fedjob(*arguments, cwd=tmp_path)
    assert done.returncode == 2
    assert "Traceback" not in done.stderr
    assert done.stderr.strip()
    assert [path.name for path in tmp_path.iterdir()] == ["job.yaml"]


@pytest.mark.slow
@pytest.mark.parametrize("command", ["validate", "run", "server"])
def test_wrong_parameters_of_a_model_are_seen_before_anything_is_started(command, tmp_path: Path):
    (tmp_path / "job.yaml").write_text(GOOD, encoding="utf-8")
    wrong = ("--set", "spec.model.parameters.layers=3", "--set", "spec.data.parameters.samples=7")
    done = fedjob(command, "job.yaml", *wrong, cwd=tmp_path)
    assert done.returncode == 2
    lines = done.stderr.splitlines()
    assert lines[0].startswith("spec.model.parameters.layers: unknown field")
    assert lines[1].startswith("spec.data.parameters.samples: unknown field")
    assert len(lines) == 2
    assert [path.name for path in tmp_path.iterdir()] == ["job.yaml"]


def test_local_limitations_do_not_make_a_manifest_invalid(tmp_path: Path):
    (tmp_path / "job.yaml").write_text(GOOD, encoding="utf-8")
    done = invoke("validate", "job.yaml", "--set", "spec.suspend=true", cwd=tmp_path)
    assert done.exit_code == 0
    assert "note: cannot be used with `fedjob run`: spec.suspend: is only for clusters" in done.stdout
