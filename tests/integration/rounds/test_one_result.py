"""What a finished job delivers: no diverged model, the clients' own layers of the best round, and its warnings."""

import json

import numpy as np
import pytest

import fedjob
from tests.integration.steering import invoke
from tests.support import runs

pytestmark = pytest.mark.slow

CODE = """
import numpy as np
from fedjob_client.trainer import Update


class Count:
    def __init__(self, context):
        pass

    def init(self, seed):
        return {"shared": np.zeros(1, np.float32), "own": np.zeros(1, np.float32)}

    def train(self, params, config):
        return Update(params={name: value + 1 for name, value in params.items()}, num_examples=4)

    def evaluate(self, params, config):
        return {"loss": 1 + float(abs(params["own"][0] - 2))}
"""


def finished(folder, **spec):
    (folder / "count.py").write_text(CODE, encoding="utf-8")
    file = runs.write_manifest(folder, runs.manifest("job", **spec))
    return runs.fedjob("run", file, "--dir", "run", cwd=folder)


@pytest.mark.parametrize("modes", [["Evaluator"], []])
def test_a_diverged_model_is_not_delivered(tmp_path, modes):
    x = np.linspace(-8, 8, 400)
    rows = np.random.default_rng(3).permutation(np.column_stack([x, 1 - 3 * x]))
    np.savetxt(tmp_path / "rows.csv", rows, delimiter=",", header="x,y", comments="")
    data = {"name": "csv", "path": "rows.csv", "parameters": {"label": "y"}, "partition": {"scheme": "IID"}}
    groups = [{"name": "sites", "replicas": 2}]
    training = {"learningRate": 0.2, "batchSize": 200}
    done = finished(
        tmp_path,
        rounds=5,
        model={"name": "linear"},
        data=data,
        clientGroups=groups,
        training=training,
        evaluation={"modes": modes},
    )
    assert done.returncode == 1
    assert "the training diverged" in done.stdout + done.stderr
    refused = invoke("model", "pull", "run", cwd=tmp_path)
    assert (refused.exit_code, "has diverged, so it has no result" in refused.stderr) == (1, True)
    assert invoke("model", "pull", "run", "--checkpoint", "final", cwd=tmp_path).exit_code == 0


@pytest.fixture(scope="module")
def personal(tmp_path_factory):
    folder = tmp_path_factory.mktemp("personal")
    spec = {
        "model": {"name": "count", "exclude": ["own"]},
        "clientGroups": [{"name": "sites", "replicas": 2, "trainer": "count:Count"}],
        "objective": {"metric": "loss", "mode": "Min"},
        "evaluation": {},
    }
    done = finished(folder, rounds=6, **spec)
    assert done.returncode == 0, done.stderr
    return fedjob.open(folder / "run")


def test_clients_evaluate_their_own_layers_and_keep_those_of_the_best_round(personal):
    model = personal.model(client=1)
    assert (model.round, model["shared"].item(), model["own"].item()) == (2, 2, 2)
    assert personal.metrics == model.card["metrics"] == {"loss": 1}


def test_a_warning_is_in_the_report_the_card_and_the_columns(personal):
    status = runs.Folder(personal.dir).status()
    (warning,) = status.warnings
    assert status.summary.warnings == warning.reason == "UnweightedEvaluation"
    assert personal.model().card["warnings"] == [{"reason": warning.reason, "message": warning.message}]
    report = json.loads(invoke("report", personal.dir, "-o", "json", cwd=personal.dir).stdout)
    assert report["warnings"] == [warning.message]
