"""Decide whether fedjob may choose the GPU for a `TorchTrainer`, and count the GPUs that it uses.

Clients that share a machine are spread over its GPUs. That would break a trainer that names a device itself, as in
``.to("cuda:0")``, so the user's source is searched for such code first. The counts serve the warning about GPUs that a
client has requested, but leaves idle.
"""

import re
import sys
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any, Final

import torch

from fedjob_client._gpu import requested_gpus
from fedjob_protocol._packages import OUR_PACKAGES

_OWN_CHOICE: Final = re.compile(
    r"""cuda:|["']cuda["']\s*,\s*(index\s*=\s*)?\d|\.cuda\(\s*(device\s*=\s*)?\d|\.(to|device)\(\s*\d|device\s*=\s*\d"""
    r"|set_device|device_count|device_map|DataParallel|VISIBLE_DEVICES"
)
"""Code that picks a GPU, such as ``"cuda:1"``, ``device("cuda", 1)``, ``.cuda(1)``, ``.to(1)`` or ``device=1``."""
_PLACING_LIBRARY: Final = re.compile(r"\b(lightning|pytorch_lightning|accelerate|transformers|trl|ultralytics)\b")
"""Libraries whose training loops move a module to the first GPU."""


def chooses_gpus(kind: type, *, has_own_loop: bool) -> bool:
    """Return whether a trainer's class may pick GPUs itself. That is assumed if its source cannot be read."""
    source = _source_of(kind)
    if source is None or _OWN_CHOICE.search(source):
        return True
    return has_own_loop and bool(_PLACING_LIBRARY.search(source))


@cache
def _source_of(kind: type) -> str | None:
    """Return the text of all imported modules of a class's packages; ``None`` if one cannot be read.

    For a package that is not installed, the other modules in its folder count too, since they are the user's.
    """
    packages = {base.__module__.partition(".")[0] for base in kind.__mro__}
    packages -= {*OUR_PACKAGES, *sys.stdlib_module_names}
    # Asking a lazy module for an attribute would import it.
    files = {name: getattr(module, "__dict__", {}).get("__file__") for name, module in list(sys.modules.items())}
    folders = {name: _folder_of(file) for name, file in files.items() if isinstance(file, str) and "." not in name}
    if not packages <= folders.keys():
        return None
    user_folders = {folders[name] for name in packages if folders[name].name not in ("site-packages", "dist-packages")}
    packages |= {name for name, folder in folders.items() if folder in user_folders}
    with suppress(OSError):
        sources = (
            file for name, file in files.items() if str(file).endswith(".py") and name.partition(".")[0] in packages
        )
        return "\n".join(Path(str(file)).read_text(encoding="utf-8", errors="replace") for file in sources)
    return None


def _folder_of(file: str) -> Path:
    """Return the folder from which a top-level module or package was imported."""
    return Path(file).parents[1] if Path(file).name == "__init__.py" else Path(file).parent


def gpus_with_memory() -> int:
    """Return the number of GPUs on which this process has ever had a tensor."""
    return sum(torch.cuda.max_memory_allocated(ordinal) > 0 for ordinal in range(torch.cuda.device_count()))


def usable_gpus(device: Any) -> int:
    """Return how many of the requested GPUs a trainer could use; on the CPU, how many it would have."""
    return min(requested_gpus(), torch.cuda.device_count()) if device.type == "cuda" else requested_gpus()
