"""Tell whether a job's container images are stock ones, which have no trainer of the user's.

The operator's Deployment shows which kind the cluster uses by default.
"""

from collections.abc import Mapping
from enum import Enum, auto
from typing import Any

from fedjob._cluster.client import Cluster
from fedjob._cluster.doctor import job_settings
from fedjob._cluster.operators import readable_deployments
from fedjob_operator._api.types import Document, as_object, entries


class Image(Enum):
    """Kinds of images."""

    STOCK = auto()
    CUSTOM = auto()
    UNKNOWN = auto()


def brings_code(template: Mapping[str, Any] | None) -> bool:
    """Return whether a pod template changes the modules that a client finds."""
    containers = entries(as_object(as_object(template).get("spec")).get("containers"))
    return any(_changes_modules(container) for container in containers if container.get("name") == "client")


def _changes_modules(container: Mapping[str, Any]) -> bool:
    if "image" in container or "command" in container:
        return True
    if any(variable.get("name") == "PYTHONPATH" for variable in entries(container.get("env"))):
        return True
    # The stock images import from folders below /opt.
    return any(str(mount.get("mountPath")).startswith("/opt/") for mount in entries(container.get("volumeMounts")))


def stock_name(image: str | None) -> str | None:
    """Return an image's name without registry and tag, if a stock client image has that name.

    Such an image is probably a copy of ours, and so lacks the user's trainer.
    """
    name, _ = _name_and_tag(image or "")
    return name if name in ("client", "client-cuda", "client-torch", "client-torch-cpu") else None


def _name_and_tag(image: str) -> tuple[str, str]:
    name, _, tag = image.rpartition("/")[2].replace("@", ":").partition(":")
    return name, tag


def default_image(cluster: Cluster) -> Image:
    """Return the kind of the chart's image. The operator's Deployment shows it, if the user may read that."""
    kinds = set(map(_kind, readable_deployments(cluster)))
    return kinds.pop() if len(kinds) == 1 else Image.UNKNOWN


def _kind(operator: Document) -> Image:
    settings = job_settings(operator)
    image = settings.get("client", {}).get("image", "")
    name, tag = _name_and_tag(image)
    has_other_name = bool(image) and name != "client"
    if has_other_name or brings_code(settings.get("template")):
        return Image.CUSTOM
    # The images of a release share their tag. With another tag than the operator's, it may be anyone's build.
    operator_image = operator["spec"]["template"]["spec"]["containers"][0]["image"]
    return Image.STOCK if operator_image.endswith(f":{tag}") else Image.UNKNOWN
