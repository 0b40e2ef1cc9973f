"""A job that fine-tunes a base on folders of pictures, from `kubectl apply`, with fake GPUs and a killed pod."""

import base64
from pathlib import Path

import pytest

from tests.e2e.gpus import GPU, devices_of
from tests.e2e.jobs import JOB_SECONDS, MANY_ROUNDS, client_selector, digits, is_complete, more_rounds, running, uids_of
from tests.support.kubectl import RESOURCE, Document, command
from tests.support.repository import ROOT

SLOW_SECONDS = 5 * JOB_SECONDS
GPUS = {"north": 2, "south": 1}
WRITE_FILES = """
import sys
from pathlib import Path
from tests.adapters.tiny_bases import write_base, write_pictures
folder = Path(sys.argv[1])
write_base("resnet", folder / "base")
write_pictures(folder / "north", 75, 1)
write_pictures(folder / "south", 75, 2, ("red", "green"))
"""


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


@pytest.mark.timeout(2400, func_only=True)
def test_a_killed_pod_does_not_change_the_fine_tuned_model(kubectl, plugin, torch_image, tmp_path):
    plugin.start()
    plugin.set(4)
    command(ROOT / ".venv-adapters/bin/python", "-c", WRITE_FILES, tmp_path, cwd=ROOT, seconds=SLOW_SECONDS)
    template = {"spec": {"containers": [{"name": "client", "volumeMounts": []}], "volumes": []}}
    for name in ("base", "north", "south"):
        mount(kubectl, template, tmp_path / name)
    group = {"replicas": 1, "device": "CPU", "image": torch_image, "template": template}
    training = {"epochs": 3, "batchSize": 8, "learningRate": 0.01, "optimizer": {"name": "Adam"}}
    spec = {
        "model": {"name": "image-classifier", "parameters": {"base": "/files/base"}},
        "data": {"name": "images"},
        "training": training | {"updateType": "Int8", "localBaseline": True},
        "evaluation": {"modes": ["Clients"]},
        "clientGroups": [
            {"name": name, "gpus": gpus, "data": {"path": f"/files/{name}"}, **group} for name, gpus in GPUS.items()
        ],
    }

    kubectl.apply(digits("killed", rounds=MANY_ROUNDS, **spec))
    assert "client-torch" in more_rounds(kubectl, "killed", 2, SLOW_SECONDS)["images"]["clientTorch"]
    containers = [pod["spec"]["containers"][0] for pod in kubectl.list("pods", client_selector("killed"))]
    assert [container["resources"]["limits"][GPU] for container in containers] == ["2", "1"]
    pods = running(kubectl, client_selector("killed"))
    assert len({devices_of(kubectl, pod) for pod in pods}) == 2

    before = uids_of(kubectl, client_selector("killed"))
    kubectl("delete", "pod", pods[0], "--now")
    status = more_rounds(kubectl, "killed", 3, SLOW_SECONDS)
    assert len(before & uids_of(kubectl, client_selector("killed"))) == 1
    assert not status["localBaseline"].get("restarted")
    kubectl("delete", RESOURCE, "killed")

    kubectl.apply(digits("calm", rounds=status["model"]["round"], **spec))
    calm = kubectl.wait_for_job("calm", is_complete, "Complete", SLOW_SECONDS)
    assert calm["model"] == status["model"]
    assert sum(calm["localBaseline"].get(key, 0) for key in ("federatedBetter", "aloneBetter", "undecided")) == 2
    assert next(item["value"] for item in calm["metrics"] if item["name"] == "accuracy") > 0.9
