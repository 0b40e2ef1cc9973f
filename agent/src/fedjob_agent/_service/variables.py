"""Choose the environment variables that a site's agent keeps when it becomes a service.

Without them, an agent that has worked in a terminal would take another GPU, or lose its model. Other users can read a
service's definition, so only known settings are copied. Others that may matter are named, without their values.
"""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Final

ENVIRONMENT_FILE: Final = "agent.env"
"""The file in the state directory into which a person writes further variables, such as passwords."""

_ADDRESSES: Final = frozenset(
    {"HTTPS_PROXY", "https_proxy", "HTTP_PROXY", "http_proxy"}
    | {"HF_ENDPOINT", "AWS_ENDPOINT", "AWS_ENDPOINT_URL", "FEDJOB_DATA_MIRROR"}
)
_PATHS: Final = frozenset(
    {"SSL_CERT_FILE", "SSL_CERT_DIR", "REQUESTS_CA_BUNDLE", "PYTHONPATH", "LD_LIBRARY_PATH", "CUDA_HOME", "CUDA_PATH"}
    | {"HF_HOME", "HF_HUB_CACHE", "HF_TOKEN_PATH", "TORCH_HOME", "XDG_CACHE_HOME", "XDG_DATA_HOME", "NUMBA_CACHE_DIR"}
    | {"AWS_CA_BUNDLE", "AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE", "PGPASSFILE", "PGSSLROOTCERT"}
)
_SETTINGS: Final = frozenset(
    {"NO_PROXY", "no_proxy", "CUDA_VISIBLE_DEVICES", "CUDA_DEVICE_ORDER", "FEDJOB_GPUS", "PYTORCH_CUDA_ALLOC_CONF"}
    | {"HF_HUB_OFFLINE", "TRANSFORMERS_OFFLINE", "USE_HUB_KERNELS", "PGSSLMODE"}
    | {"AWS_PROFILE", "AWS_DEFAULT_PROFILE", "AWS_REGION", "AWS_DEFAULT_REGION"}
)
_RELATED_PREFIXES: Final = (
    *("FEDJOB_", "CUDA_", "NCCL_", "NUMBA_", "OMP_", "TORCH_", "PYTORCH_"),
    *("HF_", "HUGGING", "TRANSFORMERS_", "AWS_", "AZURE_", "GOOGLE_", "PG"),
)


def kept_variables(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the variables to copy. An empty one counts, since ``CUDA_VISIBLE_DEVICES=`` hides all GPUs."""
    kept = {}
    for name, value in sorted(environment.items()):
        may_have_password = "@" in value or "?" in value
        if name in _PATHS:
            kept[name] = os.pathsep.join(map(_absolute, value.split(os.pathsep)))
        elif name in _SETTINGS or (name in _ADDRESSES and not may_have_password):
            kept[name] = value
    return kept


def omitted_names(environment: Mapping[str, str]) -> list[str]:
    """Return the names of the variables that the agent may need, but that may be secret."""
    related = {name for name in environment if name in _ADDRESSES or name.startswith(_RELATED_PREFIXES)}
    return sorted(filter(str.isidentifier, related - kept_variables(environment).keys()))


def _absolute(path: str) -> str:
    """Return a path that does not depend on the terminal's folder. The libraries expand ``~`` and ``$`` themselves."""
    if not path or path.startswith(("~", "$")):
        return path
    return str(Path(path).absolute())
