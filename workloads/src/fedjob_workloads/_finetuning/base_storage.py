"""Give the pods of a fine-tuning job disk space and memory for their base, the pretrained model that they download.

The operator applies this to clients, evaluator and model servers, before it merges the user's pod template.
"""

import math
from typing import Final

from fedjob_operator._api.types import Document, as_object
from fedjob_protocol._runtime.quantities import amount

HOME_SIZE: Final = "32Gi"
"""Limit of the emptyDir with Hugging Face's downloads. It reserves nothing, and holds 15 billion weights of 16 bits."""
MEMORY: Final = "1Gi"
"""Request of a client: the libraries and a small base. Templates raise it for larger ones."""


def with_room_for_base(spec: Document) -> Document:
    """Return the spec of a client's pod with more scratch space and memory."""
    volumes = [_enlarged(volume) for volume in spec["volumes"]]
    (container,) = spec["containers"]
    container = {**container, "resources": _with_more_memory(container["resources"])}
    return {**spec, "volumes": volumes, "containers": [container]}


def _enlarged(volume: Document) -> Document:
    if volume["name"] == "home" and "emptyDir" in volume:
        return {**volume, "emptyDir": {"sizeLimit": HOME_SIZE}}
    return volume


def _with_more_memory(resources: Document) -> Document:
    """Raise the request to `MEMORY`, unless an administrator has removed the request or set a lower limit."""
    requests = as_object(resources.get("requests"))
    limits = as_object(resources.get("limits"))
    request = amount(requests.get("memory"))
    if not request:
        return resources
    limit = amount(limits.get("memory")) or math.inf
    needed = amount(MEMORY)
    assert needed is not None
    if request < needed <= limit:
        return {**resources, "requests": {**requests, "memory": MEMORY}}
    return resources
