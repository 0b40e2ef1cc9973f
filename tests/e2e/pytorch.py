"""Lend pods the PyTorch of this machine. An image with it would be stored three times, with gigabytes each."""

import os
import subprocess
from pathlib import Path

import pytest

from tests.e2e.installation import IMAGE_SECONDS
from tests.support.kubectl import Document, Kubectl, command
from tests.support.repository import ROOT

PACKAGES = (
    "torch",
    "torchgen",
    "functorch",
    "nvidia",
    "sympy",
    "mpmath",
    "networkx",
    "jinja2",
    "markupsafe",
    "fsspec",
    "filelock",
)
ON_NODES = "/var/fedjob-e2e-torch"


def site_packages(image: str) -> Path:
    """Return a folder with a PyTorch for an image's Python: FEDJOB_E2E_TORCH, or that of the adapters' tests."""
    program = "import sysconfig; print(sysconfig.get_config_var('EXT_SUFFIX'))"
    suffix = command("docker", "run", "--rm", "--network=none", "--entrypoint=python", image, "-c", program).strip()
    given = os.environ.get("FEDJOB_E2E_TORCH")
    for folder in [Path(given)] if given else ROOT.glob(".venv-adapters/lib/*/site-packages"):
        if (folder / "torch" / f"_C{suffix}").is_file():
            return folder
    return (pytest.fail if given else pytest.skip)(f"FEDJOB_E2E_TORCH has to name a folder with torch/_C{suffix}")


def copy_to_nodes(cluster: str, folder: Path) -> str:
    """Copy PyTorch to each node that lacks this version; return its folder there."""
    target = f"{ON_NODES}/{min(folder.glob('torch-*.dist-info')).stem}"
    names = [name for name in PACKAGES if (folder / name).is_dir()]
    for node in command("kind", "get", "nodes", "--name", cluster).split():
        if command("docker", "exec", node, "sh", "-c", f"mkdir -p {target} && ls {target}").split().count("complete"):
            continue
        pack = ["tar", "-c", "-C", folder, "--exclude=include", "--exclude=*.a", "--mode=a+rX", *names]
        with subprocess.Popen(pack, stdout=subprocess.PIPE) as packing:
            unpack = ["docker", "exec", "-i", node, "tar", "-x", "-C", target]
            subprocess.run(unpack, stdin=packing.stdout, timeout=IMAGE_SECONDS, check=True)
        assert packing.returncode == 0
        command("docker", "exec", node, "touch", f"{target}/complete")
    return target


def pod_template(kubectl: Kubectl, folder: str) -> Document:
    """Offer a folder of the nodes as a claim, as the restricted profile demands. The caller deletes the volume."""
    name, size = kubectl.namespace, {"storage": "8Gi"}
    common = {"accessModes": ["ReadOnlyMany"], "storageClassName": ""}
    for kind, spec in (
        ("PersistentVolume", {"capacity": size, "hostPath": {"path": folder}}),
        ("PersistentVolumeClaim", {"resources": {"requests": size}, "volumeName": name}),
    ):
        kubectl.apply({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "spec": common | spec})
    container = {
        "name": "client",
        "env": [{"name": "PYTHONPATH", "value": "/opt/torch"}],
        "volumeMounts": [{"name": "torch", "mountPath": "/opt/torch", "readOnly": True}],
    }
    volume = {"name": "torch", "persistentVolumeClaim": {"claimName": name, "readOnly": True}}
    return {"spec": {"containers": [container], "volumes": [volume]}}
