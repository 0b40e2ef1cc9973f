"""Fake GPUs, advertised on a node by a device plugin that tests control."""

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from tests.e2e.installation import build_and_load
from tests.support.device_plugin.fake_gpus.devices import Devices
from tests.support.kubectl import Kubectl
from tests.support.repository import ROOT
from tests.support.waiting import wait_until

GPU: Final = "nvidia.com/gpu"
FAKE_GPU: Final = {"gpus": 1, "device": "CPU"}
"""The fields of a group whose clients hold one."""
NODE_LABEL: Final = "fedjob.dev/fake-gpus"
NAMESPACE: Final = "fake-gpus"
NAME: Final = "fake-gpus"
IMAGE: Final = "fedjob/fake-gpus:e2e"
FOLDER: Final = ROOT / "tests" / "support" / "device_plugin"
FOLDER_OF_KUBELET: Final = "/var/lib/kubelet"
PLUGIN_FOLDER: Final = f"{FOLDER_OF_KUBELET}/device-plugins"
SECONDS: Final = 90.0


def load_plugin(cluster: str) -> None:
    """Build the plugin's image and put it on the nodes."""
    base = os.environ.get("PYTHON_BASE")
    build_and_load(cluster, IMAGE, FOLDER, **({"BASE": base} if base else {}))


@dataclass(frozen=True, slots=True)
class Gpus:
    """The GPUs of a cluster, all on one worker node."""

    kubectl: Kubectl

    def start(self) -> None:
        """Deploy the plugin, initially without GPUs."""
        labels = {"pod-security.kubernetes.io/enforce": "privileged"}
        self.kubectl.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE, "labels": labels}})
        node = min(item["metadata"]["name"] for item in self.kubectl.list("nodes") if not item["spec"].get("taints"))
        self.kubectl("label", "node", node, f"{NODE_LABEL}=true", "--overwrite")
        self.kubectl.apply(daemon_set(NAME, ["run", "--count", "0"], {"sockets": PLUGIN_FOLDER}))
        self.kubectl("rollout", "status", f"daemonset/{NAME}", f"--timeout={SECONDS:.0f}s")

    def stop(self) -> None:
        """Remove the plugin, if deployed, and wait until the scheduler sees the change."""
        self.kubectl("delete", "daemonset", NAME, "--ignore-not-found", "--cascade=foreground")
        self.await_allocatable(0)

    def set(self, count: int, *, unhealthy: Sequence[str] = (), refuses: bool = False) -> None:
        """Change the devices and wait until the scheduler sees the change."""
        words = ["--count", str(count)]
        words += ["--unhealthy", *unhealthy] if unhealthy else []
        words += ["--refuses"] if refuses else []
        (pod,) = self.kubectl.list("pods", f"app={NAME}")
        self.kubectl("exec", pod["metadata"]["name"], "--", "python", "-m", "fake_gpus", "set", *words)
        self.await_allocatable(count - len(unhealthy))

    def await_allocatable(self, count: int) -> None:
        """Wait until the node has this many allocatable GPUs."""
        wait_until(
            lambda: self.allocatable() == count, lambda: f"{count} GPUs; there are {self.allocatable()}", SECONDS
        )

    def allocatable(self) -> int:
        """Return the number of allocatable GPUs, including those in use."""
        nodes = self.kubectl.list("nodes")
        return sum(int(node["status"]["allocatable"].get(GPU, 0)) for node in nodes)


def devices_of(kubectl: Kubectl, pod: str) -> str:
    """Return the devices visible to a pod's program, as the NVIDIA runtime would read them."""
    return kubectl("exec", pod, "--", "printenv", "NVIDIA_VISIBLE_DEVICES").strip()


def all_names(count: int) -> set[str]:
    """Return the device names."""
    return set(Devices(count).names())


def daemon_set(name: str, arguments: Sequence[str], folders: Mapping[str, str], **spec: object) -> dict[str, object]:
    """Build a DaemonSet that runs the plugin's image on the GPU node, with the named host folders."""
    container = {
        "name": "plugin",
        "image": IMAGE,
        "imagePullPolicy": "IfNotPresent",
        "args": arguments,
        "volumeMounts": [{"name": volume, "mountPath": path} for volume, path in folders.items()],
    }
    pod = {
        "metadata": {"labels": {"app": name}},
        "spec": {
            "terminationGracePeriodSeconds": 5,
            "nodeSelector": {NODE_LABEL: "true"},
            "containers": [container],
            "volumes": [
                {"name": volume, "hostPath": {"path": path, "type": "DirectoryOrCreate"}}
                for volume, path in folders.items()
            ],
            **spec,
        },
    }
    return {
        "apiVersion": "apps/v1",
        "kind": "DaemonSet",
        "metadata": {"name": name, "namespace": NAMESPACE},
        "spec": {"selector": {"matchLabels": {"app": name}}, "template": pod},
    }
