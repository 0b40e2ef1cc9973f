"""A release's job, and its scripts, on an API server with today's CRD and operator."""

import json
import shutil

import pytest

from fedjob_protocol._numerics.tensors import sha256_of
from tests.api.test_restore import as_restored, continuing
from tests.released.recording.on_api_server import use_a_cluster
from tests.released.releases import LATEST, SINCE_0_2
from tests.released.surface import broken, keys, unannounced


def own_keys(outputs):
    """Leave out the metadata: they are the API server's."""
    return [key for key in keys(outputs, "") if ".metadata." not in key]


def test_the_keys_of_the_commands_for_clusters_are_kept(cluster, home, call, tmp_path):
    today = use_a_cluster(cluster, home, call, tmp_path)
    gone = broken(own_keys(LATEST.read("cluster.json")["outputs"]), own_keys(today["outputs"]))
    assert unannounced(gone, LATEST.steps()) == []


@pytest.fixture(params=SINCE_0_2, ids=str)
def kept(request, cluster, home):
    """The objects of a release's job. Its claims, with their content, and its code are in the test's namespace."""
    text = (request.param.folder / "claim/objects.json").read_text()
    objects = json.loads(text.replace(json.loads(text)["job"]["metadata"]["namespace"], home))
    for name, volume in {"claim": "volume", "clientClaim": "client-volume"}.items():
        if name in objects:  # clients' claims are kept since 0.6.0
            restored = as_restored({"apiVersion": "v1", "kind": "PersistentVolumeClaim", **objects[name]})
            claim = cluster.api.create("persistentvolumeclaims", home, restored)
            shutil.copytree(request.param.folder / "claim" / volume, cluster.volume(claim["metadata"]))
    cluster.api.create(
        "configmaps", home, objects["code"] | {"metadata": {"name": objects["code"]["metadata"]["name"]}}
    )
    return objects


def test_the_model_of_a_kept_claim_is_pulled(kept, call, tmp_path):
    done = call("model", "pull", f"pvc/{kept['claim']['metadata']['name']}", "--file=model")
    assert done.returncode == 0, done.stderr
    assert sha256_of(tmp_path / "model") == kept["job"]["status"]["model"]["digest"]


def test_a_job_continues_a_kept_claim_with_the_submitted_code(kept, cluster, home):
    cluster.submit(home, continuing(as_restored(kept["job"]), "longer", kept["claim"]["metadata"]["name"], rounds=4))
    status = cluster.until_phase(home, "longer", "Complete", "Failed")
    assert (status["volume"]["round"], status["model"]["digest"]) == (2, kept["after4Rounds"]["digest"])
