"""Settle what merging cannot: defaults of one field that contradict what a template says in another.

A pod is our generated spec with the templates of the chart and the job merged over it, field by field. The builder
calls `give_way` before that merge, and the other functions after it.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from fedjob_operator._api.types import Document, as_object, entries
from fedjob_operator._build.merging import PROBES
from fedjob_operator._build.names import AGGREGATOR_CONTAINER

_POD_LEVEL: Final = ("cpu", "memory")


def give_way(spec: Document, templates: Sequence[Mapping[str, Any]]) -> None:
    """Remove the defaults of a generated spec that its templates exclude, before these are merged over it."""
    (program,) = spec["containers"]
    specs = [as_object(template.get("spec")) for template in templates]
    if any(as_object(section.get("resources")).get(kind) for section in specs for kind in ("requests", "limits")):
        # The request of a container would take the place of the pod's limit, or exceed the pod's request.
        program["resources"] = {
            kind: {name: value for name, value in values.items() if name not in _POD_LEVEL}
            if isinstance(values, Mapping)
            else values
            for kind, values in program["resources"].items()
        }
    containers = [
        item for section in specs for item in entries(section.get("containers")) if item.get("name") == program["name"]
    ]
    contexts = [as_object(item.get("securityContext")) for item in containers]
    if any(
        context.get("privileged") or "SYS_ADMIN" in str(as_object(context.get("capabilities")).get("add"))
        for context in contexts
    ):
        del program["securityContext"]["allowPrivilegeEscalation"]  # the API server refuses `false` beside them
    others = [
        item for section in specs for kind in ("initContainers", "containers") for item in entries(section.get(kind))
    ]
    if any(as_object(item.get("securityContext")).get("runAsUser") == 0 for item in (*specs, *others)):
        # The kubelet would not start a root container. The program itself keeps the rule, unless it is to be root.
        del spec["securityContext"]["runAsNonRoot"]
        pod_contexts = [as_object(section.get("securityContext")) for section in specs]
        is_root = any(section.get("runAsUser") == 0 for section in (*pod_contexts, *contexts))
        if not is_root and not any("runAsNonRoot" in section for section in pod_contexts):
            program["securityContext"]["runAsNonRoot"] = True


def keep_https(generated: Document, container: Document) -> None:
    """Let a template's probes speak HTTPS to a port that serves nothing else."""
    startup_request = as_object(as_object(generated.get("startupProbe")).get("httpGet"))
    if startup_request.get("scheme") != "HTTPS":
        return
    ports = [
        startup_request["port"],
        *(port["containerPort"] for port in generated["ports"] if port["name"] == startup_request["port"]),
    ]
    for name in PROBES:
        request = as_object(as_object(container.get(name)).get("httpGet"))
        if request.get("port") in ports and not request.get("scheme"):
            container[name] = {**container[name], "httpGet": {**request, "scheme": "HTTPS"}}


def check_essentials(generated: Document, spec: Document, container: Document) -> None:
    """Refuse a template that takes from a program its ports or its lasting volume.

    Raises:
        ValueError: It does.
    """
    numbers = {port["name"]: port["containerPort"] for port in generated["ports"] if port["name"] != "metrics"}
    for port in entries(container.get("ports")):
        name = str(port.get("name"))
        if port.get("containerPort") != numbers.get(name, port.get("containerPort")):
            cause = f"the port {name} is {port.get('containerPort')}, but the program is called at {numbers[name]}"
            raise ValueError(f"template.spec.containers.ports: {cause}; give your port another name")
    data = next((volume for volume in entries(spec.get("volumes")) if volume.get("name") == "data"), None)
    if generated["name"] == AGGREGATOR_CONTAINER and data and not data.get("persistentVolumeClaim"):
        cause = "the volume data has to be the claim on which this pod stores its state"
        raise ValueError(f"template.spec.volumes: {cause}; give your volume another name, or set storage.claimName")
