"""Tell which modules a job's container images have, so that ``fedjob submit`` can refuse a missing import early.

The modules of the stock images are listed here. Nothing is known about a custom image. The operator's Deployment shows
which kind the cluster uses by default.
"""

import sys
from collections.abc import Iterable, Iterator, Mapping
from enum import Enum, auto
from importlib.metadata import packages_distributions
from typing import Any, Final

from fedjob._cluster.client import UNREACHABLE, Cluster
from fedjob._cluster.doctor import job_settings
from fedjob._cluster.operators import deployments
from fedjob._errors import ClusterError
from fedjob_operator._api.types import Document, as_object, entries
from fedjob_protocol._user_code.settings import FLOWER_PACKAGE

_STOCK: Final = """
    PIL aiohappyeyeballs aiohttp aiosignal annotated_doc annotated_types anyio attr attrs certifi cffi
    charset_normalizer click cryptography cyclopts docstring_parser fastapi fedjob_client fedjob_protocol filelock
    frozenlist h11 httptools idna llvmlite markdown_it mdurl multidict narwhals numba numpy obstore opentelemetry
    packaging platformdirs pooch prometheus_client propcache pyarrow pycparser pydantic pydantic_core pygments
    pyreadstat python_calamine pythonjsonlogger requests rich rich_rst safetensors starlette tenacity threadpoolctl
    typing_extensions typing_inspection urllib3 uvicorn uvloop xxhash yaml yarl fedjob_workloads
    apprise jinja2 markdown markupsafe oauthlib psycopg psycopg_binary requests_oauthlib
    aiohttp_retry dateutil durationpy fedjob_agent kubernetes ml_dtypes psutil socks sockshandler tzdata websocket
"""
"""Modules of requirements/image-client.txt; a test compares them."""
_TORCH: Final = """
    accelerate cuda fsspec functorch google hf_xet httpcore2 httpx2 huggingface_hub kernels
    mpmath networkx numba_cuda nvidia opacus opt_einsum peft regex scipy sentencepiece setuptools shellingham
    sympy timm tokenizers tomlkit torch torchgen torchvision tqdm transformers triton truststore typer
"""
"""Modules that the image ``client-torch`` has in addition."""
_AGGREGATOR: Final = """
    aiohappyeyeballs aiohttp aiosignal annotated_doc annotated_types anyio attr attrs cffi click cryptography cyclopts
    docstring_parser fastapi fedjob_aggregator fedjob_protocol filelock frozenlist h11 httptools idna jinja2 llvmlite
    markdown_it markupsafe mdurl multidict numba numpy opentelemetry prometheus_client propcache pycparser pydantic
    pydantic_core pygments pythonjsonlogger rich rich_rst starlette tenacity typing_extensions typing_inspection uvicorn
    uvloop xxhash yarl fedjob_workloads packaging ml_dtypes
"""
"""Modules of the aggregator's image."""
_ADAPTERS: Final = {"fedjob_client.torch": "torch", "safetensors.torch": "torch", FLOWER_PACKAGE: "flwr"}
"""Submodules that need a further library."""
_PACKAGES: Final = {"sklearn": "scikit-learn", "skimage": "scikit-image", "cv2": "opencv-python-headless"}
"""The names for pip of common modules, which need not be installed on this machine."""


class Image(Enum):
    """Kinds of images."""

    STOCK = auto()
    CUSTOM = auto()
    UNKNOWN = auto()


def library_of(module: str) -> str:
    """Return the top-level module that an import needs."""
    parts = module.split(".")
    return _ADAPTERS.get(".".join(parts[:2]), parts[0])


def lacking(libraries: Iterable[str], *, has_torch: bool) -> list[str]:
    """Return the top-level modules that the stock image does not have."""
    available = {*sys.stdlib_module_names, *_STOCK.split()}
    if has_torch:
        available.update(_TORCH.split())
    return sorted(set(libraries) - available)


def lacking_in_aggregator(libraries: Iterable[str]) -> list[str]:
    """Return the top-level modules that the stock image of the aggregator does not have."""
    return sorted(set(libraries) - {*sys.stdlib_module_names, *_AGGREGATOR.split()})


def packages_of(libraries: Iterable[str]) -> dict[str, str]:
    """Return the name that pip knows each module by.

    Our own are left out: they are in no index, so pip could install a stranger's package of that name.
    """
    names = [name for name in libraries if not name.startswith("fedjob")]
    installed = packages_distributions() if set(names) - _PACKAGES.keys() else {}  # slow
    return {name: _PACKAGES.get(name) or installed.get(name, [name])[0] for name in names}


def brings_code(template: Mapping[str, Any] | None, program: str = "client") -> bool:
    """Return whether a pod template changes the modules that a program finds."""
    containers = entries(as_object(as_object(template).get("spec")).get("containers"))
    return any(_changes_modules(container) for container in containers if container.get("name") == program)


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


def default_image(cluster: Cluster, *, has_torch: bool = False, program: str = "client") -> Image:
    """Return the kind of the chart's image. The operator's Deployment shows it, if the user may read that."""
    try:
        operators = deployments(cluster).items
    except ClusterError as error:
        if error.reason == UNREACHABLE:
            raise
        return Image.UNKNOWN
    kinds = {kind for operator in operators for kind in _kinds(operator, program, has_torch=has_torch)}
    return kinds.pop() if len(kinds) == 1 else Image.UNKNOWN


def _kinds(operator: Document, program: str, *, has_torch: bool) -> Iterator[Image]:
    """Yield the kind of each image that an operator may choose."""
    if not has_torch:
        yield _kind(operator, program, setting=program, usual_name=program)
        return
    yield _kind(operator, program, setting="clientTorch", usual_name="client-torch")
    if "clientTorchCpu" in job_settings(operator):
        yield _kind(operator, program, setting="clientTorchCpu", usual_name="client-torch-cpu")


def _kind(operator: Document, program: str, *, setting: str, usual_name: str) -> Image:
    settings = job_settings(operator)
    image = settings.get(setting, {}).get("image", "")
    name, tag = _name_and_tag(image)
    has_other_name = bool(image) and name != usual_name
    if has_other_name or brings_code(settings.get("template"), program):
        return Image.CUSTOM
    # The images of a release share their tag. With another tag than the operator's, it may be anyone's build.
    operator_image = operator["spec"]["template"]["spec"]["containers"][0]["image"]
    return Image.STOCK if operator_image.endswith(f":{tag}") else Image.UNKNOWN
