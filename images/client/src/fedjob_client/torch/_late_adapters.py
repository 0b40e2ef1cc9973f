"""Refuse an adapter that a training loop adds, as ``SFTTrainer(peft_config=...)`` does, before the loop trains it.

The job's model has the tensors of ``make_model``, so such an adapter would be lost. A loop may merge its adapter into
the module in the end. If the user's source can do that, only the check of the tensors after the training applies.
"""

import re
import sys
from contextlib import AbstractContextManager, suppress
from functools import cache
from pathlib import Path
from typing import Any, Final

from torch.nn.modules.module import register_module_module_registration_hook

from fedjob_client.errors import TrainerError
from fedjob_protocol._packages import OUR_PACKAGES

_REMOVES_ADAPTER: Final = re.compile(r"unload|merge_adapter|delete_adapter")


def refusing_adapters(trainer: Any) -> AbstractContextManager[Any]:
    """Within the block, raise `TrainerError` when PEFT puts a new layer into a `TorchTrainer`'s module."""

    def check(parent: Any, name: str, layer: Any) -> None:
        if not type(layer).__module__.startswith("peft.tuners"):
            return
        layers = set(trainer.model.modules())
        if parent not in layers or layer in layers:
            return
        source = _source_of(trainer.__class__)
        if source is not None and not _REMOVES_ADAPTER.search(source):
            raise TrainerError(
                f"fit adds an adapter to the layer {name}, as peft_config does, but the job's model has only the "
                "tensors of make_model; return peft.get_peft_model(model, peft_config) from make_model, set shared = "
                '"trainable" in the class, and give the loop no peft_config'
            )

    handle: AbstractContextManager[Any] = register_module_module_registration_hook(check)
    return handle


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
