"""Find, without a cluster, the common reasons for which an API server refuses a pod.

The input is a pod with the user's template merged in. This lets the command line report a mistake in a template before
the job is submitted.
"""

from collections import Counter
from collections.abc import Iterator

from fedjob_operator._api.types import Document, as_object, entries
from fedjob_operator._build.merging import HANDLERS, PROBES
from fedjob_protocol._runtime.quantities import amount


def contradictions(spec: Document) -> Iterator[str]:
    """Yield a sentence about each part of a pod's spec that no setting of a cluster can mend."""
    for volume in entries(spec.get("volumes")):
        sources = [key for key, value in volume.items() if key != "name" and value is not None]
        if len(sources) > 1:
            yield f"spec.volumes[{volume.get('name')}] has {' and '.join(sources)}; keep one"
    yield from _repeated(spec, field="volumes", key="name", where="spec")
    yield from _resource_faults(spec, "spec")
    for where, container in _containers(spec):
        for variable in entries(container.get("env")):
            path = f"{where}.env[{variable.get('name')}]"
            value = variable.get("value")
            if value and variable.get("valueFrom"):
                yield f"{path} has value and valueFrom; keep one"
            elif value is not None and not isinstance(value, str):
                yield f"{path}.value is {type(value).__name__}, not a string; put it in quotes"
        for name in PROBES:
            probe = as_object(container.get(name))
            handlers = [handler for handler in HANDLERS if probe.get(handler) is not None]
            if len(handlers) > 1:
                yield f"{where}.{name} has {' and '.join(handlers)}; keep one"
        yield from _repeated(container, field="volumeMounts", key="mountPath", where=where)
        yield from _resource_faults(container, where)


def gaps(spec: Document) -> Iterator[str]:
    """Yield a sentence about each thing that a pod lacks. The template for all jobs may supply it."""
    volumes = [volume.get("name") for volume in entries(spec.get("volumes"))]
    for where, container in _containers(spec):
        if not container.get("image"):
            yield f"{where} has no image; the program's container is called {spec['containers'][0].get('name')}"
        for mount in entries(container.get("volumeMounts")):
            if mount.get("name") not in volumes:
                yield f"{where}.volumeMounts: there is no volume {mount.get('name')}"
        for name in PROBES:
            probe = as_object(container.get(name))
            if probe and not any(handler in probe for handler in HANDLERS):
                yield f"{where}.{name} has none of exec, httpGet, tcpSocket and grpc"


def _containers(spec: Document) -> list[tuple[str, Document]]:
    """Return each container with its path for messages."""
    kinds = ("initContainers", "containers")
    return [(f"spec.{kind}[{item.get('name')}]", item) for kind in kinds for item in entries(spec.get(kind))]


def _repeated(owner: Document, field: str, key: str, where: str) -> Iterator[str]:
    """Yield a sentence about each value of ``key`` that several entries of the list ``field`` have."""
    for value, count in Counter(str(entry.get(key)) for entry in entries(owner.get(field))).items():
        if count > 1:
            yield f"{where}.{field} has {value} {count} times; keep one"


def _resource_faults(owner: Document, where: str) -> Iterator[str]:
    resources = {kind: as_object(as_object(owner.get("resources")).get(kind)) for kind in ("requests", "limits")}
    for kind, values in resources.items():
        for name, value in values.items():
            if value is not None and amount(str(value).strip()) is None:
                yield f"{where}.resources.{kind}.{name}: {value} is no quantity; write for example 500m, 2 or 4Gi"
    for name, request in resources["requests"].items():
        limit = resources["limits"].get(name)
        limit_amount = amount(limit)
        request_amount = amount(request) or 0
        if limit_amount is not None and request_amount > limit_amount:
            yield f"{where}.resources: the request of {name}, {request}, is above its limit, {limit}; lower it"
