"""Publish a federation's hub on a node port, and type its coordinator's commands."""

import json
from pathlib import Path

from tests.support.federations import DIRECT
from tests.support.kubectl import Kubectl
from tests.support.runs import fedjob


def node_address(kubectl: Kubectl) -> str:
    """Return an address of the cluster that this machine and other kind clusters reach."""
    (node, *_) = kubectl.list("nodes")
    return next(item["address"] for item in node["status"]["addresses"] if item["type"] == "InternalIP")


def free_node_port(kubectl: Kubectl) -> int:
    """Return a node port that no Service has."""
    services = json.loads(kubectl("get", "services", "--all-namespaces", "-o", "json"))["items"]
    taken = {port.get("nodePort") for service in services for port in service["spec"].get("ports", ())}
    return min(set(range(30_000, 30_086)) - taken)  # the cluster chooses its own above these


def coordinate(kubectl: Kubectl, folder: Path, *arguments: object, **variables: str) -> str:
    """Run `fedjob` in the hub's namespace, and return its output."""
    done = fedjob(*arguments, "-n", kubectl.namespace, cwd=folder, timeout=300, **DIRECT, **variables)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout
