"""The state of clients outlasts their pods, or the job says that it did not."""

import re

import pytest

import fedjob
from tests.e2e import pytorch
from tests.e2e.jobs import (
    JOB_SECONDS,
    LONG_TRAINING,
    MANY_ROUNDS,
    client_selector,
    digits,
    is_complete,
    job_selector,
    running,
    uids_of,
)
from tests.support.kubectl import RESOURCE, command, committed
from tests.support.packings import completed
from tests.support.repository import ROOT, blocks
from tests.support.runs import write_manifest

TRAINERS = """
import torch
from fedjob_client.torch import TorchTrainer
from fedjob_client.trainer import Stateful

class Inferred(TorchTrainer):
    optimizer = None

    def make_model(self):
        return torch.nn.Sequential(torch.nn.Linear(64, 16), torch.nn.ReLU(), torch.nn.Linear(16, 10))

    def make_optimizer(self, parameters, config):
        self.optimizer = self.optimizer or torch.optim.Adam(parameters, 0.001)
        return self.optimizer

class Explicit(Inferred, Stateful):
    def __init__(self, context):
        super().__init__(context)
        self.optimizer = torch.optim.Adam(self.model.parameters(), 0.001)

    def state_dict(self):
        return {"optimizer": self.optimizer.state_dict()}

    def load_state_dict(self, state):
        self.optimizer.load_state_dict(state["optimizer"])
"""
UNEVALUATED = {"evaluation": {"modes": []}, "objective": None}
PERSONAL = {"model": {"name": "mlp", "exclude": ["?2"]}, **UNEVALUATED}
SLOW_SECONDS = 3 * JOB_SECONDS


@pytest.fixture
def with_torch(kubectl, cluster, loaded_images):
    yield pytorch.pod_template(kubectl, pytorch.copy_to_nodes(cluster, pytorch.site_packages(loaded_images["client"])))
    kubectl("delete", "persistentvolume", kubectl.namespace, "--wait=false")


def more_rounds(kubectl, name):
    due = max(committed(kubectl.status(name)), 0) + 3
    return kubectl.wait_for_job(name, lambda status: committed(status) >= due, f"round {due}", SLOW_SECONDS)


def replace_clients(kubectl, name):
    """Delete the pods of all clients in mid-job; return the status after new ones have trained."""
    more_rounds(kubectl, name)
    before = uids_of(kubectl, client_selector(name))
    kubectl("delete", "pod", *running(kubectl, client_selector(name)), "--now")
    status = more_rounds(kubectl, name)
    assert not before & uids_of(kubectl, client_selector(name))
    return status


def state_warnings(status):
    return {
        item["reason"]: item["message"] for item in status.get("warnings", ()) if item["reason"].startswith("State")
    }


def test_a_kept_adam_optimizer_outlasts_its_pod(kubectl, with_torch, tmp_path):
    def submit(name, rounds):
        group = {"replicas": 1, "device": "CPU", "template": with_torch}
        groups = [{"name": kind.lower(), "trainer": f"kept:{kind}", **group} for kind in ("Inferred", "Explicit")]
        job = digits(name, rounds=rounds, model={"name": "own"}, clientGroups=groups, **UNEVALUATED)
        fedjob.Job.from_yaml(write_manifest(tmp_path, job)).submit(namespace=kubectl.namespace, code=True)

    (tmp_path / "kept.py").write_text(TRAINERS)
    submit("disturbed", MANY_ROUNDS)
    status = replace_clients(kubectl, "disturbed")
    assert state_warnings(status) == {}
    kubectl("delete", RESOURCE, "disturbed")
    submit("calm", status["model"]["round"])
    assert kubectl.wait_for_job("calm", is_complete, "Complete", SLOW_SECONDS)["model"] == status["model"]


def test_personal_layers_get_claims_and_outlast_the_pods_of_each_round(kubectl, tmp_path):
    spec = {"rounds": 8, "clients": 3, "roundPolicy": {"clientsPerRound": 1}, **PERSONAL}
    kubectl.apply(digits("turns", clientPods="PerRound", **spec))
    status = kubectl.wait_for_job("turns", is_complete, "Complete", SLOW_SECONDS)
    local = completed(write_manifest(tmp_path, digits("turns", **spec)), "run")
    assert status["model"]["digest"] == local.digests()[-1]
    assert state_warnings(status) == {}
    claims = [name for name in kubectl.names("pvc", job_selector("turns")) if "fedjob-state" in name]
    assert len(claims) == len({item.client for record in local.rounds() for item in record.contributors})


def test_a_job_without_claims_warns_before_and_after_a_loss(kubectl):
    spec = {"clientState": {"persistent": False}, "training": LONG_TRAINING, **PERSONAL}
    kubectl.apply(digits("bare", rounds=MANY_ROUNDS, clients=1, **spec))
    assert [*state_warnings(more_rounds(kubectl, "bare"))] == ["StateNotKept"]
    assert "spec.clientState.persistent" in state_warnings(replace_clients(kubectl, "bare"))["StateLost"]


def test_a_personal_model_comes_from_the_copy_of_its_claim(kubectl, loaded_images, tmp_path):
    kubectl.apply(digits("own", clients=2, **PERSONAL))
    kubectl.wait_for_job("own", is_complete, "Complete", SLOW_SECONDS)
    run = fedjob.open("own", namespace=kubectl.namespace)
    with pytest.raises(fedjob.UsageError, match="is on the claim") as refusal:
        run.model(client=1)
    claim = re.search(r"claim (\S+);", refusal.value.message)[1]
    start = (
        f'claim={claim} image={loaded_images["client"]}; kubectl() {{ command kubectl -n {kubectl.namespace} "$@"; }}'
    )
    copying = blocks(ROOT / "docs/training/personal-models.md", "sh")[-1]
    command("bash", "-euo", "pipefail", "-c", f"{start}\n{copying}", cwd=tmp_path, seconds=SLOW_SECONDS)
    local = fedjob.open(completed(write_manifest(tmp_path, digits("own", clients=2, **PERSONAL)), "run").path)
    own, expected = run.model(client=1, state_dir=tmp_path / "state"), local.model(client=1)
    assert {name: own[name].tobytes() for name in own} == {name: expected[name].tobytes() for name in expected}
