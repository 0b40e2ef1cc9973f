"""The MONAI example in the real PyTorch image: fake GPUs, masks, a lost pod, and results in a real store."""

import hashlib
import json
import os

import pytest
import yaml

from tests.e2e.gpus import devices_of
from tests.e2e.installation import IMAGE_SECONDS, build_and_load, load
from tests.e2e.jobs import JOB_SECONDS, client_selector, is_complete, running, uids_of
from tests.stores.conftest import SECRET, Bucket, seaweedfs
from tests.support.kubectl import command, committed
from tests.support.repository import ROOT

EXAMPLE = ROOT / "examples/58-monai"
SECONDS = 5 * JOB_SECONDS
ROUNDS = 8


@pytest.fixture
def image(cluster, loaded_images):
    """The example's image, built on client-torch."""
    tag = os.environ.get("FEDJOB_E2E_TAG", "e2e")
    if "FEDJOB_E2E_TAG" not in os.environ:
        command("make", "image-torch", f"TAG={tag}", cwd=ROOT, seconds=2 * IMAGE_SECONDS)
    load(cluster, f"fedjob.invalid/server:{tag}")
    name = f"fedjob.invalid/unet:{tag}"
    build_and_load(cluster, name, EXAMPLE, BASE=f"fedjob.invalid/client-torch:{tag}")
    return name


@pytest.fixture
def bucket(kubectl, cluster, tmp_path):
    """A store on this machine that the nodes reach, with its credentials in the Secret `store`."""
    template = "{{.NetworkSettings.Networks.kind.Gateway}}"
    address = command("docker", "inspect", "--format", template, f"{cluster}-control-plane").strip()
    with seaweedfs(tmp_path, address) as url:
        variables = {"AWS_ENDPOINT_URL": url, "AWS_ACCESS_KEY_ID": "key-of-writer", "AWS_SECRET_ACCESS_KEY": SECRET}
        variables |= {"AWS_METADATA_ENDPOINT": url, "AWS_EC2_METADATA_DISABLED": "true"}
        kubectl.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "store"}, "stringData": variables})
        yield Bucket(url)


def job(name, image, bucket):
    document = yaml.safe_load((EXAMPLE / "job.yaml").read_text(encoding="utf-8"))
    document["metadata"]["name"] = name
    document["spec"]["clientGroups"][0] |= {"image": image, "gpus": 1, "device": "CPU", "args": ["--size", "16"]}
    document["spec"] |= {
        "rounds": ROUNDS,
        "privacy": {"secureAggregation": {"minParties": 3}},
        "strategy": {**document["spec"].get("strategy", {}), "weighting": "Examples"},
        "results": {"url": bucket.url, "secretName": "store"},
    }
    return document


@pytest.mark.huge
@pytest.mark.timeout(2400, func_only=True)
def test_a_script_that_loses_a_pod_leaves_the_undisturbed_model_in_the_store(kubectl, plugin, image, bucket):
    plugin.start()
    plugin.set(3)
    clients = client_selector("killed")
    kubectl.apply(job("killed", image, bucket))
    kubectl.wait_for_job("killed", lambda status: committed(status) >= 1, "round 1", SECONDS)
    before = uids_of(kubectl, clients)
    kubectl("delete", "pod", running(kubectl, clients)[1], "--now")
    lost_at = committed(kubectl.status("killed"))
    assert lost_at < ROUNDS - 2
    assert len({devices_of(kubectl, pod) for pod in running(kubectl, clients)}) >= 2
    assert len(before & uids_of(kubectl, clients)) == 2
    killed = kubectl.wait_for_job("killed", is_complete, "Complete", SECONDS)
    files = bucket.files(killed["results"]["url"])

    kubectl.apply(job("calm", image, bucket))
    calm = kubectl.wait_for_job("calm", is_complete, "Complete", SECONDS)
    assert killed["model"] == calm["model"]
    assert files["model.safetensors"] == bucket.files(calm["results"]["url"])["model.safetensors"]
    assert next(item["value"] for item in killed["metrics"] if item["name"] == "dice") > 0.5
    index = json.loads(files["results.json"])
    assert index["digest"] == calm["model"]["digest"]
    for name in ("model.safetensors", "model.safetensors.json", "report.html"):
        assert index["files"][name]["digest"] == f"sha256:{hashlib.sha256(files[name]).hexdigest()}"
