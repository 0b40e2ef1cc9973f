"""Hints for fields that are common in Kubernetes, but have another place in a FederatedJob."""

from typing import Final

_POD_FIELDS: Final = frozenset(
    {"affinity", "containers", "dnsConfig", "dnsPolicy", "hostAliases", "imagePullSecrets", "initContainers"}
    | {"nodeName", "nodeSelector", "priorityClassName", "resourceClaims", "runtimeClassName", "schedulerName"}
    | {"securityContext", "serviceAccount", "serviceAccountName", "tolerations", "topologySpreadConstraints"}
    | {"volumes"}
)
_CONTAINER_FIELDS: Final = frozenset({"env", "envFrom", "imagePullPolicy", "resources", "volumeMounts"})
_RESOURCES: Final = frozenset({"cpu", "cpus", "limits", "memory", "nvidia.com/gpu", "requests"})
_FIRST_GROUP: Final = "spec.clientGroups[0]"
_CONTAINERS: Final = {
    "spec.clientGroups": "client",
    "spec.evaluation": "client",
    "spec.aggregator": "aggregator",
    "spec.results": "results",
}
"""The name of fedjob's container, for each section that has a template."""


def habit_hint(section: str, name: str) -> str | None:
    """Return where an unknown field belongs, given its section, such as ``spec`` or ``spec.clientGroups[1]``."""
    if section == "spec":
        section = _FIRST_GROUP
    kind, _, rest = section.partition("[")
    container = _CONTAINERS.get(kind)
    if container is None or "." in rest:
        return None
    if name in _RESOURCES:
        name = "resources"
    if name in _POD_FIELDS:
        hint = f"write it below {section}.template.spec"
    elif name in _CONTAINER_FIELDS:
        hint = f"write {section}.template.spec.containers: [{{name: {container}, {name}: …}}]"
    elif name in ("labels", "annotations"):
        return f"write it below {section}.template.metadata, or for all objects below spec.commonMetadata"
    elif name == "command" and kind == "spec.clientGroups":
        return f"name your script in {section}.trainer, and its arguments in {section}.args"
    elif name in ("parallelism", "completions") and kind == "spec.clientGroups":
        return f"the number of clients is {section}.replicas"
    else:
        return None
    if name == "resources" and container == "client":
        return f"for GPUs, write {section}.gpus: 1; for CPU and memory, {hint}"
    if name in ("volumes", "volumeMounts") and container == "client":
        return f"for data on a claim, set {section}.data.claimName; otherwise {hint}"
    return hint
