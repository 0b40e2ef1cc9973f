"""Fault injection for the nodes of a kind cluster, which are containers."""

import os
import shlex
import subprocess
from dataclasses import dataclass
from typing import Any, Final

from tests.support.kubectl import Kubectl, command
from tests.support.waiting import wait_until

NODE_SECONDS: Final = 180.0
"""Timeout for a node to become ready or not ready."""
NETWORK_COMMAND: Final = "FEDJOB_E2E_NETWORK_COMMAND"
"""Environment variable with a command that repairs a restarted node's network, if no DaemonSet does."""
ROLE: Final = "node-role.kubernetes.io/control-plane"

_KILL: Final = """\
for folder in /proc/[0-9]*; do
  grep -qs "$1" "$folder/cgroup" || continue
  tr '\\0' ' ' <"$folder/cmdline" | grep -q "$2" && kill -s "$3" "${folder#/proc/}" && exit 0
done
exit 1
"""
"""Node script that kills a container's program, given the container ID, part of its command line, and a signal."""


@dataclass(frozen=True, slots=True)
class Nodes:
    """All nodes of a cluster."""

    kubectl: Kubectl

    def workers(self) -> list[str]:
        """Return the names of the worker nodes."""
        nodes = self.kubectl.list("nodes")
        return sorted(node["metadata"]["name"] for node in nodes if ROLE not in node["metadata"]["labels"])

    def kill(self, pod: dict[str, Any], pattern: str, *, signal: str = "KILL") -> None:
        """Send a signal to a pod's program. The pod stays.

        Args:
            pod: The pod object.
            pattern: Substring of the program's command line.
            signal: Name of the signal, without ``SIG``.
        """
        (container,) = pod["status"]["containerStatuses"]
        identity = container["containerID"].partition("://")[2]
        command("docker", "exec", pod["spec"]["nodeName"], "bash", "-c", _KILL, "kill", identity, pattern, signal)

    def restart_service(self, node: str, unit: str) -> None:
        """Restart the kubelet or containerd of a node."""
        command("docker", "exec", node, "systemctl", "restart", unit)

    def drain(self, node: str) -> None:
        """Cordon a node and evict its pods."""
        self.kubectl("drain", node, "--ignore-daemonsets", "--delete-emptydir-data", "--force", "--timeout=120s")

    def uncordon(self, node: str) -> None:
        """Mark a node as schedulable."""
        self.kubectl("uncordon", node)

    def stop(self, node: str) -> None:
        """Stop a node abruptly."""
        command("docker", "kill", node)
        wait_until(lambda: not self.is_ready(node), f"{node} is missed", NODE_SECONDS)

    def start(self, node: str) -> None:
        """Start a stopped node, and wait until it is ready."""
        command("docker", "start", node)
        if repair := os.environ.get(NETWORK_COMMAND):
            subprocess.run(shlex.split(repair), check=True, timeout=NODE_SECONDS, stdout=subprocess.DEVNULL)
        wait_until(lambda: self.is_ready(node), f"{node} is ready", NODE_SECONDS)

    def is_ready(self, node: str) -> bool:
        """Return whether a node reports that it is ready."""
        conditions = self.kubectl.get("node", node)["status"]["conditions"]
        return any(item["type"] == "Ready" and item["status"] == "True" for item in conditions)
