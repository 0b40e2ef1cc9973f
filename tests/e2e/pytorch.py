"""Lend pods the PyTorch of this machine. An image with it would be stored three times, with gigabytes each."""

import os
import subprocess
from pathlib import Path

import pytest

from tests.e2e.installation import IMAGE_SECONDS
from tests.support.kubectl import Kubectl, command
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
    return pytest.fail(f"no torch/_C{suffix}; make .venv-adapters with the image's Python, or set FEDJOB_E2E_TORCH")


def _names_in(folder: Path) -> list[str]:
    """Return the folders to lend. PyTorch finds gloo by an entry point, in its metadata."""
    return [*(name for name in PACKAGES if (folder / name).is_dir()), min(folder.glob("torch-*.dist-info")).name]


def copy_to_nodes(cluster: str, folder: Path) -> str:
    """Copy PyTorch to each node that lacks this version; return its folder there."""
    target = f"{ON_NODES}/{min(folder.glob('torch-*.dist-info')).stem}"
    names = _names_in(folder)
    for node in command("kind", "get", "nodes", "--name", cluster).split():
        if "complete" in command("docker", "exec", node, "sh", "-c", f"mkdir -p {target} && ls {target}").split():
            continue
        pack = ["tar", "-c", "-C", folder, "--exclude=include", "--exclude=*.a", "--mode=a+rX", *names]
        with subprocess.Popen(pack, stdout=subprocess.PIPE) as packing:
            unpack = ["docker", "exec", "-i", node, "tar", "-x", "-C", target]
            subprocess.run(unpack, stdin=packing.stdout, timeout=IMAGE_SECONDS, check=True)
        assert packing.returncode == 0
        command("docker", "exec", node, "touch", f"{target}/complete")
    return target


def lend_to_processes(folder: Path, target: Path) -> dict[str, str]:
    """Link the packages that the nodes get into a new folder; return the variables with which Python finds them."""
    target.mkdir()
    for name in _names_in(folder):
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
