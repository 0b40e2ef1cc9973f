"""A fake dynamic resource allocation driver, for clusters without real devices."""

from dataclasses import dataclass
from typing import Any, Final

from tests.e2e.gpus import FOLDER_OF_KUBELET, NAMESPACE, NODE_LABEL, SECONDS, daemon_set
from tests.support.kubectl import Kubectl
from tests.support.waiting import wait_until

DRIVER: Final = "gpu.fedjob.dev"
NAME: Final = "fake-claims"
CLASS: Final = "fake-gpu"
TEMPLATE: Final = "one-gpu"
DRA: Final = "resource.k8s.io/v1"


@dataclass(frozen=True, slots=True)
class ClaimedGpus:
    """The driver, on the node of the other fake GPUs."""

    kubectl: Kubectl
    """Bound to the existing namespace of the fake GPUs."""

    def start(self) -> None:
        """Deploy the driver, initially without devices."""
        folders = {"plugins": f"{FOLDER_OF_KUBELET}/plugins", "registry": f"{FOLDER_OF_KUBELET}/plugins_registry"}
        driver = daemon_set(NAME, ["claims"], folders, serviceAccountName=NAME)
        for document in (*_account(), _device_class(), driver):
            self.kubectl.apply(document)
        self.kubectl("rollout", "status", f"daemonset/{NAME}", f"--timeout={SECONDS:.0f}s")
        wait_until(
            lambda: "registered: True" in self.kubectl("logs", f"daemonset/{NAME}"), "the kubelet's answer", SECONDS
        )

    def set(self, count: int, *, generation: int) -> None:
        """Set the number of devices. Each change needs a higher generation."""
        (node,) = self.kubectl.names("nodes", f"{NODE_LABEL}=true")
        spec = {
            "driver": DRIVER,
            "nodeName": node,
            "pool": {"name": node, "generation": generation, "resourceSliceCount": 1},
            "devices": [{"name": f"claimed-{number}"} for number in range(count)],
        }
        self.kubectl.apply({"apiVersion": DRA, "kind": "ResourceSlice", "metadata": {"name": NAME}, "spec": spec})

    def stop(self) -> None:
        """Remove the driver and its objects."""
        for kind in ("resourceslice", "deviceclass", "clusterrolebinding", "clusterrole"):
            self.kubectl("delete", kind, CLASS if kind == "deviceclass" else NAME, "--ignore-not-found")
        self.kubectl("delete", "daemonset", NAME, "--ignore-not-found", "--cascade=foreground")


def prepared_for(kubectl: Kubectl, pod: str) -> list[str]:
    """Return the names of the devices allocated and prepared for a pod's claims."""
    log = Kubectl(NAMESPACE)("logs", f"daemonset/{NAME}")
    return [
        result["device"]
        for claim in kubectl.list("resourceclaims")
        if any(user["name"] == pod for user in claim.get("status", {}).get("reservedFor", ()))
        for result in claim["status"]["allocation"]["devices"]["results"]
        if f"prepared {result['device']} for {claim['metadata']['name']}" in log
    ]


def claim_template() -> dict[str, Any]:
    """Build a claim template for one dedicated device."""
    requests = [{"name": "gpu", "exactly": {"deviceClassName": CLASS}}]
    return {
        "apiVersion": DRA,
        "kind": "ResourceClaimTemplate",
        "metadata": {"name": TEMPLATE},
        "spec": {"spec": {"devices": {"requests": requests}}},
    }


def _device_class() -> dict[str, Any]:
    selectors = [{"cel": {"expression": f'device.driver == "{DRIVER}"'}}]
    return {"apiVersion": DRA, "kind": "DeviceClass", "metadata": {"name": CLASS}, "spec": {"selectors": selectors}}


def _account() -> list[dict[str, Any]]:
    rbac = "rbac.authorization.k8s.io"
    rules = [{"apiGroups": ["resource.k8s.io"], "resources": ["resourceclaims"], "verbs": ["get"]}]
    return [
        {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": NAME}},
        {"apiVersion": f"{rbac}/v1", "kind": "ClusterRole", "metadata": {"name": NAME}, "rules": rules},
        {
            "apiVersion": f"{rbac}/v1",
            "kind": "ClusterRoleBinding",
            "metadata": {"name": NAME},
            "roleRef": {"apiGroup": rbac, "kind": "ClusterRole", "name": NAME},
            "subjects": [{"kind": "ServiceAccount", "name": NAME, "namespace": NAMESPACE}],
        },
    ]
