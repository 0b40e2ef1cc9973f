"""PyTorch gives the same model in a site's training pod as in its process."""

import numpy as np
import pytest
import yaml
from safetensors.numpy import save_file

from tests.adapters.test_reference_jobs import COMPARING
from tests.adapters.tiny_bases import write_base
from tests.integration.federation.jobs import training
from tests.support.own_code import write_files
from tests.support.pod_sites import PodConsortium
from tests.unit.client.policy.example_member import BASE, write_pictures

pytestmark = pytest.mark.slow

SITES = ("north", "south", "east")
CLASS = """
import torch
from torch import nn
from fedjob_client.torch import TorchTrainer

class KeptAdam(TorchTrainer):
    def __init__(self, context):
        super().__init__(context)
        self.optimizer = torch.optim.Adam(self.model.parameters(), lr=0.01)

    def make_model(self):
        return nn.Sequential(nn.Conv2d(3, 2, 3), nn.BatchNorm2d(2), nn.Flatten(), nn.Linear(2 * 14 * 14, 2))

    def make_optimizer(self, parameters, config):
        return self.optimizer
"""


@pytest.fixture(scope="module")
def base(tmp_path_factory):
    return write_base("vit", tmp_path_factory.mktemp("base"))


@pytest.fixture(scope="module")
def heart(tmp_path_factory, base):
    def write(folder, seed):
        return write_pictures(folder / "scans", {"red": 30, "green": 30}, seed)

    with PodConsortium(tmp_path_factory.mktemp("heart")) as consortium:
        offline = {site: {"HF_HUB_OFFLINE": "1"} for site in SITES}
        options = "--base", f"{BASE}={base}"
        consortium.add_sites(dict.fromkeys(SITES), *options, data="scans", write=write, variables=offline)
        write_files(consortium.home, {"kept.py": CLASS, "comparing.py": COMPARING})
        yield consortium


def assert_pods_change_nothing(heart, document, start):
    """Run a job in processes, and then with a new pod for each of north's turns, which needs its stored state."""
    cluster = heart.clusters["north"]
    pods_before = len(cluster.trainers())
    outcomes = []
    for place, settings in (("process", None), ("pod", {"idleSeconds": 0})):
        heart.restart("north", settings)
        run = start(document | {"metadata": {"name": f"{document['metadata']['name']}-{place}"}})
        heart.complete(run)
        outcomes.append([(record.digest, record.metrics) for record in run.folder.rounds()])
    assert outcomes[0] == outcomes[1]
    assert len({digest for digest, _ in outcomes[0]}) == 3
    assert len(cluster.trainers()) >= pods_before + 2
    heart.assert_nothing_is_left()


def own_job(name, trainer, **spec):
    common = {"rounds": 2, "model": {"name": "own"}, "privacy": {"secureAggregation": {}}, "data": {"name": "scans"}}
    return training(name, trainer=trainer, **common | spec)


def test_a_trainer_class_on_images(heart):
    data = {"name": "scans", "parameters": {"classes": ["green", "red"]}}
    assert_pods_change_nothing(heart, own_job("class", "kept:KeptAdam", data=data), heart.approved)


def test_each_new_pod_gets_the_model_of_init_from_as_its_reference(heart):
    save_file({"weight": np.full((1, 1), 3, np.float32)}, heart.home / "start.safetensors")
    model = {"name": "own", "initFrom": {"file": "start.safetensors"}}
    document = own_job("reference", "comparing.py", model=model, rounds=3, evaluation={"modes": ["Clients"]})
    heart.restart("north", {"idleSeconds": 0})
    run = heart.approved(document)
    heart.complete(run)
    distances = [record.metrics["distance"] for record in run.folder.rounds()[1:]]
    assert distances == pytest.approx([3, 6, 9])


def test_fine_tuning_with_a_base_from_a_folder(heart, base, monkeypatch):
    monkeypatch.setenv("HF_HUB_OFFLINE", "1")
    heart.command("init", "--federation", "heart", "--data", "scans", "--base", f"{BASE}={base}", "--set=spec.rounds=2")
    assert_pods_change_nothing(heart, yaml.safe_load((heart.home / "job.yaml").read_text()), heart.run)
