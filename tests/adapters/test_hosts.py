"""The results of jobs with PyTorch or Flower do not depend on `clientsPerPod`."""

import pytest

from tests.adapters.flower_apps import COUNTING, assert_as_in_flower, main_of, run_app, write_app
from tests.support.packings import assert_same_results, results
from tests.support.runs import Folder

pytestmark = pytest.mark.slow
FEW = {"clients": 4, "packings": (1, 3, 250), "rounds": 4, "roundPolicy": {"clientsPerRound": 3}}
"""Each process imports a large library."""
TORCH = """
from torch import nn
from fedjob_client.torch import TorchTrainer

class Net(TorchTrainer):
    def make_model(self):
        return nn.Sequential(nn.Linear(64, 16), nn.LayerNorm(16), nn.Dropout(0.2), nn.ReLU(), nn.Linear(16, 10))
"""


def test_pytorch_with_personal_layers(tmp_path):
    (tmp_path / "net.py").write_text(TORCH, encoding="utf-8")
    model = {"name": "own", "exclude": ["4.*"]}
    assert_same_results(tmp_path, **FEW, trainer="net:Net", model=model, evaluation={"modes": ["Clients"]})


def test_a_flower_app_whose_clients_keep_a_state(tmp_path):
    found = []
    for each in FEW["packings"]:
        app = write_app(tmp_path / str(each), COUNTING + main_of("note(FedAvg().start(grid, model(), 3))"), clients=4)
        run_app(app, "--set", f"spec.clientGroups[0].clientsPerPod={each}")
        found.append(results(Folder(app / "run")))
    assert found == [found[0]] * 3
    assert_as_in_flower(app, clients=4)
