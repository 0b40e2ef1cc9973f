"""Give the pods of a pretrained model room for its base."""

import math
from typing import Final

from fedjob_operator._api.quantities import bytes_of
from fedjob_operator._api.types import Document, as_object

HOME_SIZE: Final = "32Gi"
"""Limit of the emptyDir with the hub's cache. It reserves nothing, and holds 15 billion weights of 16 bits."""
MEMORY: Final = "1Gi"
"""Request of a client: the libraries and a small base. Templates raise it for larger ones."""


def with_room_for_base(spec: Document) -> Document:
    """Return the spec of a client's pod, before any template, with more scratch space and memory."""
    volumes = [
        {**volume, "emptyDir": {"sizeLimit": HOME_SIZE}}
        if volume["name"] == "home" and "emptyDir" in volume
        else volume
        for volume in spec["volumes"]
    ]
    (container,) = spec["containers"]
    resources = container["resources"]
    requests, limits = (as_object(resources.get(kind)) for kind in ("requests", "limits"))
    # An administrator who has removed the request, or set a lower limit, has the last word.
    request, limit = (bytes_of(each.get("memory")) or math.inf for each in (requests, limits))
    if request < (bytes_of(MEMORY) or 0) <= limit:
        resources = {**resources, "requests": {**requests, "memory": MEMORY}}
    return {**spec, "volumes": volumes, "containers": [{**container, "resources": resources}]}
