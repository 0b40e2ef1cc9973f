"""Two clients of two pods each train the sharded example, and lose a further pod and a first one."""

import shutil

import pytest
import yaml

import fedjob
from tests.e2e.jobs import JOB_SECONDS, MANY_ROUNDS, client_selector, is_complete, job_selector, more_rounds, uids_of
from tests.support.kubectl import RESOURCE
from tests.support.repository import ROOT

EXAMPLE = ROOT / "examples/08-sharded"
SECONDS = 3 * JOB_SECONDS


@pytest.fixture
def submit(kubectl, torch_image, tmp_path):
    """Return a function that submits the example with a name and a number of rounds."""
    shutil.copy(EXAMPLE / "train.py", tmp_path)

    def submitted(name, rounds):
        job = yaml.safe_load((EXAMPLE / "job.yaml").read_bytes())
        job["metadata"]["name"] = name
        job["spec"]["rounds"] = rounds
        job["spec"]["clientGroups"][0] |= {"image": torch_image, "backoffLimit": 0, "args": ["--steps", "5"]}
        (tmp_path / "job.yaml").write_text(yaml.safe_dump(job), encoding="utf-8")
        return fedjob.Job.from_yaml(tmp_path / "job.yaml").submit(namespace=kubectl.namespace)

    return submitted


def pods_of(kubectl, index):
    return uids_of(kubectl, f"{client_selector('killed')},fedjob.dev/index={index}")


@pytest.mark.timeout(2400, func_only=True)
def test_clients_that_lose_a_pod_end_with_the_undisturbed_model(kubectl, submit):
    run = submit("killed", MANY_ROUNDS)
    more_rounds(kubectl, "killed", seconds=SECONDS)
    claims = [claim["metadata"]["name"] for claim in kubectl.list("pvc", job_selector("killed"))]
    assert sum("-fedjob-state-" in claim for claim in claims) == 4
    assert "[pod/killed-client-1-0-node-1/client]" in run.logs(role="client", index=1)

    for index, pod in enumerate(("killed-client-0-0-node-1", "killed-client-1-0")):
        own, others = pods_of(kubectl, index), pods_of(kubectl, 1 - index)
        kubectl("delete", "pod", pod, "--now")
        status = more_rounds(kubectl, "killed", 3, SECONDS)
        assert (len(pods_of(kubectl, index) - own), pods_of(kubectl, 1 - index)) == (2, others)
    model = status["model"]
    kubectl("delete", RESOURCE, "killed")

    submit("calm", model["round"])
    assert kubectl.wait_for_job("calm", is_complete, "Complete", SECONDS)["model"]["digest"] == model["digest"]
