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
PRETRAINED = """
    accelerate filelock fsspec hf_xet httpcore2 httpx2 huggingface_hub jinja2 kernels peft psutil regex shellingham timm
    tokenizers tomlkit torch torchvision tqdm transformers truststore typer
"""
"""The distributions that pretrained models add. Their metadata are needed too, since transformers checks versions."""
ON_NODES = "/var/fedjob-e2e-torch"


def site_packages(image: str) -> Path:
    """Return a folder with a PyTorch for an image's Python: FEDJOB_E2E_TORCH, or that of the adapters' tests."""
    program = "import sysconfig; print(sysconfig.get_config_var('EXT_SUFFIX'))"
    suffix = command("docker", "run", "--rm", "--network=none", "--entrypoint=python", image, "-c", program).strip()
    given = os.environ.get("FEDJOB_E2E_TORCH")
    for folder in [Path(given)] if given else ROOT.glob(".venv-adapters/lib/*/site-packages"):
        if (folder / "torch" / f"_C{suffix}").is_file():
            return folder
    return pytest.fail(f"no torch/_C{suffix}; make .venv-adapters with the image's Python, or set FEDJOB_E2E_TORCH")


def copy_to_nodes(cluster: str, folder: Path, *, pretrained: bool = False) -> str:
    """Copy PyTorch to each node that lacks this version; return its folder there."""
    target = f"{ON_NODES}/{min(folder.glob('torch-*.dist-info')).stem}"
    _copy(cluster, folder, [name for name in PACKAGES if (folder / name).is_dir()], target, "complete")
    if pretrained:
        _copy(cluster, folder, pretrained_entries(folder), target, "complete-pretrained")
    return target


def pretrained_entries(folder: Path) -> list[str]:
    """Return the entries of a site-packages folder that pretrained models need besides `PACKAGES`."""
    records = [record for name in PRETRAINED.split() for record in folder.glob(f"{name}-*.dist-info/RECORD")]
    files = [line.partition(",")[0] for record in records for line in record.read_text().splitlines()]
    return sorted({file.partition("/")[0] for file in files} - {"..", "__pycache__", *PACKAGES})


def _copy(cluster: str, folder: Path, names: list[str], target: str, mark: str) -> None:
    for node in command("kind", "get", "nodes", "--name", cluster).split():
        if mark in command("docker", "exec", node, "sh", "-c", f"mkdir -p {target} && ls {target}").split():
            continue
        pack = ["tar", "-c", "-C", folder, "--exclude=include", "--exclude=*.a", "--mode=a+rX", *names]
        with subprocess.Popen(pack, stdout=subprocess.PIPE) as packing:
            unpack = ["docker", "exec", "-i", node, "tar", "-x", "-C", target]
            subprocess.run(unpack, stdin=packing.stdout, timeout=IMAGE_SECONDS, check=True)
        assert packing.returncode == 0
        command("docker", "exec", node, "touch", f"{target}/{mark}")


def lend_to_processes(folder: Path, target: Path) -> dict[str, str]:
    """Link the packages that the nodes get into a new folder; return the variables with which Python finds them."""
    target.mkdir()
    for name in PACKAGES:
        if (folder / name).is_dir():
            (target / name).symlink_to(folder / name)
    return {"PYTHONPATH": str(target)}


def offer_folder(kubectl: Kubectl, folder: str, *, claim: str, volume: str) -> None:
    """Offer a folder of the nodes as a claim, as the restricted profile demands. The caller deletes the volume."""
    size = {"storage": "8Gi"}
    common = {"accessModes": ["ReadOnlyMany"], "storageClassName": ""}
    for kind, name, spec in (
        ("PersistentVolume", volume, {"capacity": size, "hostPath": {"path": folder}}),
        ("PersistentVolumeClaim", claim, {"resources": {"requests": size}, "volumeName": volume}),
    ):
        kubectl.apply({"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "spec": common | spec})


def pod_template(kubectl: Kubectl, folder: str) -> Document:
    """Return a template with the PyTorch in a folder of the nodes. The caller deletes the namespace's volume."""
    name = kubectl.namespace
    offer_folder(kubectl, folder, claim=name, volume=name)
    container = {
        "name": "client",
        "env": [{"name": "PYTHONPATH", "value": "/opt/torch"}],
        "volumeMounts": [{"name": "torch", "mountPath": "/opt/torch", "readOnly": True}],
    }
    volume = {"name": "torch", "persistentVolumeClaim": {"claimName": name, "readOnly": True}}
    return {"spec": {"containers": [container], "volumes": [volume]}}
