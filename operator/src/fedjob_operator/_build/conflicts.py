"""Settle what merging cannot: defaults of one field that contradict what a template says in another.

A pod is our generated spec with the templates of the chart and the job merged over it, field by field. The builder
calls `give_way` before that merge, and the other functions after it.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from fedjob_operator._api.types import Document, as_object, entries, named
from fedjob_operator._build.merging import PROBES
from fedjob_operator._build.names import AGGREGATOR_CONTAINER

_POD_LEVEL: Final = ("cpu", "memory")
"""The resources that a pod's spec may set for all its containers together."""


def give_way(spec: Document, templates: Sequence[Mapping[str, Any]]) -> None:
    """Remove the defaults of a generated spec that its templates exclude, before these are merged over it."""
    (program,) = spec["containers"]
    template_specs = [as_object(template.get("spec")) for template in templates]
    pod_resources = [as_object(section.get("resources")) for section in template_specs]
    if any(resources.get("requests") or resources.get("limits") for resources in pod_resources):
        # The request of a container would take the place of the pod's limit, or exceed the pod's request.
        program["resources"] = {kind: _without_pod_level(values) for kind, values in program["resources"].items()}

    containers = [item for section in template_specs for item in entries(section.get("containers"))]
    program_contexts = [_security_context(item) for item in containers if item.get("name") == program["name"]]
    if any(_is_privileged(context) for context in program_contexts):
        del program["securityContext"]["allowPrivilegeEscalation"]  # the API server would refuse `false`

    init_containers = [item for section in template_specs for item in entries(section.get("initContainers"))]
    if any(_security_context(item).get("runAsUser") == 0 for item in (*template_specs, *init_containers, *containers)):
        # The kubelet would not start a root container. The program itself keeps the rule, unless it is to be root.
        del spec["securityContext"]["runAsNonRoot"]
        pod_contexts = [_security_context(section) for section in template_specs]
        is_program_root = any(context.get("runAsUser") == 0 for context in (*pod_contexts, *program_contexts))
        template_decides = any("runAsNonRoot" in context for context in pod_contexts)
        if not is_program_root and not template_decides:
            program["securityContext"]["runAsNonRoot"] = True


def _without_pod_level(values: object) -> object:
    """Return requests or limits without CPU and memory. Other entries of ``resources``, such as claims, stay."""
    if not isinstance(values, Mapping):
        return values
    return {name: value for name, value in values.items() if name not in _POD_LEVEL}


def _security_context(pod_or_container: Document) -> Document:
    return as_object(pod_or_container.get("securityContext"))


def _is_privileged(context: Document) -> bool:
    added_capabilities = as_object(context.get("capabilities")).get("add")
    return bool(context.get("privileged")) or "SYS_ADMIN" in str(added_capabilities)


def keep_https(generated: Document, container: Document) -> None:
    """Set HTTPS in the probes of the merged ``container`` that call a port which the ``generated`` one has with TLS."""
    startup_request = as_object(as_object(generated.get("startupProbe")).get("httpGet"))
    if startup_request.get("scheme") != "HTTPS":
        return
    port_name = startup_request["port"]
    port_numbers = [port["containerPort"] for port in generated["ports"] if port["name"] == port_name]
    for name in PROBES:
        request = as_object(as_object(container.get(name)).get("httpGet"))
        if request.get("port") in (port_name, *port_numbers) and not request.get("scheme"):
            container[name] = {**container[name], "httpGet": {**request, "scheme": "HTTPS"}}


def check_essentials(generated: Document, spec: Document, container: Document) -> None:
    """Refuse a template that takes from a program its ports or its lasting volume.

    Raises:
        ValueError: A port of the program has another number, or an aggregator's volume ``data`` is not a claim.
    """
    numbers = {port["name"]: port["containerPort"] for port in generated["ports"] if port["name"] != "metrics"}
    for port in entries(container.get("ports")):
        name = str(port.get("name"))
        if name in numbers and port.get("containerPort") != numbers[name]:
            cause = f"the port {name} is {port.get('containerPort')}, but the program is called at {numbers[name]}"
            raise ValueError(f"template.spec.containers.ports: {cause}; give your port another name")
    data = named(spec.get("volumes"), "data")
    if generated["name"] == AGGREGATOR_CONTAINER and data and not data.get("persistentVolumeClaim"):
        cause = "the volume data has to be the claim on which this pod stores its state"
        raise ValueError(f"template.spec.volumes: {cause}; give your volume another name, or set storage.claimName")
