"""A job that fine-tunes a base on folders of pictures, from `kubectl apply`, with fake GPUs and a killed pod."""

import base64
from pathlib import Path

import pytest

from tests.e2e import pytorch
from tests.e2e.gpus import GPU, devices_of
from tests.e2e.jobs import JOB_SECONDS, MANY_ROUNDS, client_selector, digits, is_complete, running, uids_of
from tests.support.kubectl import RESOURCE, Document, command, committed
from tests.support.repository import ROOT

SLOW_SECONDS = 5 * JOB_SECONDS
WRITE_FILES = """
import sys
from pathlib import Path
from tests.adapters.tiny_bases import write_base, write_pictures
folder = Path(sys.argv[1])
write_base("resnet", folder / "base")
write_pictures(folder / "north", 75, 1)
write_pictures(folder / "south", 75, 2, ("red", "green"))
"""


@pytest.fixture
def with_libraries(kubectl, cluster, loaded_images):
    folder = pytorch.site_packages(loaded_images["client"])
    yield pytorch.pod_template(kubectl, pytorch.copy_to_nodes(cluster, folder, pretrained=True))
    kubectl("delete", "persistentvolume", kubectl.namespace, "--wait=false")


def mount(kubectl, template: Document, folder: Path) -> None:
    """Store a folder in a ConfigMap, and add it to a template at ``/files/NAME``."""
    files = {file.relative_to(folder).as_posix(): file for file in sorted(folder.rglob("*")) if file.is_file()}
    content = {path.replace("/", "-"): base64.b64encode(file.read_bytes()).decode() for path, file in files.items()}
    document = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": folder.name}, "binaryData": content}
    kubectl.apply(document)
    items = [{"key": path.replace("/", "-"), "path": path} for path in files]
    template["spec"]["volumes"].append({"name": folder.name, "configMap": {"name": folder.name, "items": items}})
    place = {"name": folder.name, "mountPath": f"/files/{folder.name}", "readOnly": True}
    template["spec"]["containers"][0]["volumeMounts"].append(place)


@pytest.mark.slow
@pytest.mark.timeout(2400)
def test_a_killed_pod_does_not_change_the_fine_tuned_model(kubectl, plugin, loaded_images, with_libraries, tmp_path):
    plugin.start()
    plugin.set(4)
    command(ROOT / ".venv-adapters/bin/python", "-c", WRITE_FILES, tmp_path, cwd=ROOT, seconds=SLOW_SECONDS)
    for name in ("base", "north", "south"):
        mount(kubectl, with_libraries, tmp_path / name)
    # The plain image with this machine's libraries stands in for client-torch.
    group = {"replicas": 1, "gpus": 1, "image": loaded_images["client"], "template": with_libraries}
    spec = {
        "model": {"name": "image-classifier", "parameters": {"base": "/files/base"}},
        "data": {"name": "images"},
        "training": {"epochs": 3, "batchSize": 8, "learningRate": 0.01, "optimizer": {"name": "Adam"}},
        "clientGroups": [{"name": name, "data": {"path": f"/files/{name}"}, **group} for name in ("north", "south")],
    }

    def reach(number: int) -> Document:
        return kubectl.wait_for_job(
            "killed", lambda status: committed(status) >= number, f"round {number}", SLOW_SECONDS
        )

    kubectl.apply(digits("killed", rounds=MANY_ROUNDS, **spec))
    assert "client-torch" in reach(2)["images"]["clientTorch"]
    for pod in kubectl.list("pods", client_selector("killed")):
        assert pod["spec"]["containers"][0]["resources"]["limits"][GPU] == "1"
    pods = running(kubectl, client_selector("killed"))
    assert len({devices_of(kubectl, pod) for pod in pods}) == 2

    before = uids_of(kubectl, client_selector("killed"))
    kubectl("delete", "pod", pods[0], "--now")
    status = reach(committed(kubectl.status("killed")) + 3)
    assert len(before & uids_of(kubectl, client_selector("killed"))) == 1
    kubectl("delete", RESOURCE, "killed")

    kubectl.apply(digits("calm", rounds=status["model"]["round"], **spec))
    calm = kubectl.wait_for_job("calm", is_complete, "Complete", SLOW_SECONDS)
    assert calm["model"] == status["model"]
    assert next(item["value"] for item in calm["metrics"] if item["name"] == "accuracy") > 0.9
