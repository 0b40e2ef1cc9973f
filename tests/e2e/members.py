"""Run members in containers outside the cluster."""

import uuid
from collections.abc import Iterator
from contextlib import contextmanager

from tests.support.kubectl import Kubectl, command

NETWORK = "kind"
TOKEN = "an-agreed-word-of-some-length"


@contextmanager
def external_client(image: str, server: str, authority: str) -> Iterator[str]:
    """Run a client outside the cluster and yield its container name."""
    name = f"external-{uuid.uuid4().hex[:8]}"
    words = ["--network", NETWORK, "--env", f"SERVER_URL={server}", "--env", f"FEDJOB_REGISTRATION_TOKEN={TOKEN}"]
    words += ["--env", f"AUTHORITY={authority}", "--entrypoint", "sh"]
    words += ["--read-only", "--tmpfs", "/tmp", "--tmpfs", "/home/fedjob"]
    start = 'echo "$AUTHORITY" > /tmp/ca.crt && exec fedjob-client --server-ca /tmp/ca.crt'
    command("docker", "run", "--detach", "--name", name, *words, image, "-c", start)
    try:
        yield name
    finally:
        command("docker", "rm", "--force", "--volumes", name)


def log(container: str) -> str:
    """Return a container's output."""
    return command("sh", "-c", f"docker logs {container} 2>&1")


def node_address(kubectl: Kubectl, job: str) -> str:
    """Expose a job's aggregator on a node port, and return host and port."""
    kubectl.apply(
        {
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": {"name": "door"},
            "spec": {
                "type": "NodePort",
                "selector": {"fedjob.dev/job": job, "fedjob.dev/role": "aggregator"},
                "ports": [{"port": 9000}],
            },
        }
    )
    port = kubectl.get("service", "door")["spec"]["ports"][0]["nodePort"]
    (node, *_) = kubectl.list("nodes")
    (address,) = (item["address"] for item in node["status"]["addresses"] if item["type"] == "InternalIP")
    return f"{address}:{port}"
