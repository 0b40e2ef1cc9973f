"""Build the parts that all our pods share: the container of a program, its probes, and merged templates.

The builders of a job's pods and of a federation's hub both use them. What a site's pods have too is in
`fedjob_protocol._kubernetes.pods`.
"""

import json
from collections.abc import Mapping
from functools import reduce
from typing import Any, Final

from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.types import Document, as_object, named
from fedjob_operator._build.conflicts import check_essentials, give_way, keep_https
from fedjob_operator._build.merging import merged
from fedjob_operator._build.names import (
    AGGREGATOR_CONTAINER,
    CLIENT_CONTAINER,
    FETCH_CONTAINER,
    INSTALL_CONTAINER,
    RESULTS_CONTAINER,
)
from fedjob_protocol._codes.routes import METRICS_PORT, READY_PATH
from fedjob_protocol._kubernetes.pods.gpus import NO_GPUS, VISIBLE_GPUS
from fedjob_protocol._kubernetes.pods.restricted import (
    PROGRAM_VARIABLES,
    TERMINATION_LOG,
    env_entries,
    restricted_container,
    restricted_pod,
    scratch_mounts,
    scratch_volumes,
)
from fedjob_protocol._runtime.long_variables import as_variables
from fedjob_protocol.config import (
    LOG_FIELDS_VARIABLE,
    LOG_FORMAT_VARIABLE,
    ONE_THREAD,
    POD_IPS_VARIABLE,
    TERMINATION_LOG_VARIABLE,
)

GRACE_SECONDS: Final = 5
"""Time from SIGTERM to SIGKILL. It can be short, since the programs store their state as they go."""
_OUR_CONTAINERS: Final = {
    "containers": (CLIENT_CONTAINER, AGGREGATOR_CONTAINER, RESULTS_CONTAINER),
    "initContainers": (FETCH_CONTAINER, INSTALL_CONTAINER),
}


def program_container(
    *,
    name: str,
    image: str,
    port: int,
    resources: Mapping[str, Any],
    environment: Mapping[str, str],
    start_seconds: int = 0,
) -> Document:
    """Return the restricted container of one of our programs. It may take an hour to start, or ``start_seconds``."""
    variables = {
        "FEDJOB_HOST": "0.0.0.0",  # noqa: S104 - a pod of its own
        "FEDJOB_PORT": str(port),
        "FEDJOB_METRICS_PORT": str(METRICS_PORT),
        TERMINATION_LOG_VARIABLE: TERMINATION_LOG,
        **PROGRAM_VARIABLES,
        **ONE_THREAD,
    }
    for key, value in environment.items():
        variables |= as_variables(key, value)  # a value that is too long for one variable becomes several
    return {
        **restricted_container(name),
        "image": image,
        # With a command, an image that lacks the program fails with a clear message.
        "command": [f"fedjob-{name}"],
        "env": env_entries(variables),
        "ports": [
            {"name": "http", "containerPort": port, "protocol": "TCP"},
            {"name": "metrics", "containerPort": METRICS_PORT, "protocol": "TCP"},
        ],
        "resources": dict(resources),
        # Makes a pod ready once its program serves. The program delays its answer until then, so a slow start causes no
        # Warning events. A readiness probe would also cause some while the pod ends.
        "startupProbe": http_probe(
            READY_PATH,
            initialDelaySeconds=1,
            periodSeconds=1,
            timeoutSeconds=600,
            failureThreshold=max(3600, start_seconds),
        ),
        "volumeMounts": scratch_mounts(),
    }


def log_variables(settings: JobSettings, **fields: object) -> dict[str, str]:
    """Return the variables by which a program logs in JSON, with these fields in each line."""
    if settings.log_format == "text":
        return {}
    return {LOG_FORMAT_VARIABLE: settings.log_format, LOG_FIELDS_VARIABLE: json.dumps(fields)}


def http_probe(path: str, **settings: int) -> Document:
    """Return a probe of the port ``http``. A kubelet verifies no certificate, and sends no token."""
    return {"httpGet": {"path": path, "port": "http", "scheme": "HTTPS"}, **settings}


def pod_spec(container: Document, volumes: list[Document], settings: JobSettings) -> Document:
    """Return the spec of a restricted pod with scratch space."""
    security: Document = {}
    if settings.fs_group is not None:
        security = {"fsGroup": settings.fs_group, "fsGroupChangePolicy": "OnRootMismatch"}
    taken_names = {volume["name"] for volume in volumes}  # `volumeClaimTemplates` may replace a scratch volume
    scratch = [volume for volume in scratch_volumes() if volume["name"] not in taken_names]
    spec = restricted_pod(container, [*scratch, *volumes], security)
    return {**spec, "restartPolicy": "Always", "terminationGracePeriodSeconds": GRACE_SECONDS}


def templated(spec: Document, template: Mapping[str, Any] | None, settings: JobSettings) -> tuple[Document, Document]:
    """Return a pod with the chart's template and its own merged over it, and the container of its program.

    Raises:
        ValueError: The spec or that container is missing or invalid, or the program could not work in the pod.
    """
    generated_container = spec["containers"][0]
    restart_policy = spec["restartPolicy"]
    # Only our own values are escaped: those of templates may refer to other variables.
    generated_container["env"] = [literal(variable) for variable in generated_container["env"]]
    generated_container["env"].append(
        {"name": POD_IPS_VARIABLE, "valueFrom": {"fieldRef": {"fieldPath": "status.podIPs"}}}
    )
    templates = _chart_template(spec, settings), template or {}
    give_way(spec, templates)  # removes the defaults that contradict them
    pod: Document = reduce(merged, templates, {"spec": spec})
    spec = _checked_object(pod.get("spec"), "template.spec")
    spec["restartPolicy"] = restart_policy  # templates cannot change it
    container = named(spec.get("containers"), generated_container["name"])
    if not container:
        message = f"the container {generated_container['name']} is missing; add to it instead of removing it"
        raise ValueError(f"template.spec.containers: {message}")
    check_essentials(generated_container, spec, container)
    keep_https(generated_container, container)
    _hide_gpus(container)
    return pod, container


def annotations_of(metadata: Mapping[str, Any]) -> Document:
    """Return the annotations of a template; raise `ValueError` if they are no object."""
    return _checked_object(metadata.get("annotations") or {}, "template.metadata.annotations")


def _checked_object(value: object, path: str) -> Document:
    """Return an object of a template.

    Raises:
        ValueError: It is something else.
    """
    if not isinstance(value, dict):
        raise ValueError(f"{path} is {type(value).__name__}, not an object")  # noqa: TRY004 - bad input, not a bug
    return value


def literal(variable: Document) -> Document:
    """Escape a value, in which the kubelet would replace ``$(NAME)`` by a variable and ``$$`` by ``$``."""
    return {**variable, "value": variable["value"].replace("$", "$$")} if "value" in variable else variable


def _chart_template(generated: Document, settings: JobSettings) -> Document:
    """Return the template of all jobs, without those of our containers that the generated pod does not have."""
    template = dict(settings.template)
    for kind, ours in _OUR_CONTAINERS.items():
        spec: Any = template.get("spec")
        if isinstance(spec, dict) and isinstance(spec.get(kind), list):
            present = [container["name"] for container in generated.get(kind, ())]
            others = [name for name in ours if name not in present]
            template["spec"] = {
                **spec,
                kind: [item for item in spec[kind] if as_object(item).get("name") not in others],
            }
    return template


def _hide_gpus(container: Document) -> None:
    """Hide a node's GPUs from a container that requests no device and does not set the variable itself."""
    path = "template.spec.containers"
    resources = _checked_object(container.get("resources", {}), f"{path}.resources")
    requested = [
        name
        for kind in ("limits", "requests")
        for name in _checked_object(resources.get(kind, {}), f"{path}.resources.{kind}")
    ]
    variables = container.get("env", [])
    if not isinstance(variables, list):
        raise ValueError(f"{path}.env is {type(variables).__name__}, not a list")  # noqa: TRY004 - bad input, not a bug
    is_set = any(as_object(item).get("name") == VISIBLE_GPUS for item in variables)
    has_extended_resource = any("/" in name for name in requested)  # such as nvidia.com/gpu
    requests_device = has_extended_resource or resources.get("claims")
    if not is_set and not requests_device:
        container["env"] = [*variables, *env_entries(NO_GPUS)]
