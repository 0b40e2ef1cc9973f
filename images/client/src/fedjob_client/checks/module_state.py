"""Digests of the globals and class attributes in a trainer's own modules, which name the state that leaks."""

import os
import sys
from collections.abc import Iterable
from pathlib import Path
from types import ModuleType
from typing import Any

from fedjob_client.host.attributes import Attributes
from fedjob_client.host.fingerprints import Snapshot
from fedjob_protocol.config import ClientConfig


def own_modules(config: ClientConfig) -> list[ModuleType]:
    """Return the imported modules of the trainer's package, and those that come from its folders."""
    package = (config.trainer or "").partition(":")[0].partition(".")[0]
    folders = [Path(folder) for folder in (config.trainer_path or "").split(os.pathsep) if folder]
    tops = {name.partition(".")[0] for name in sys.modules}
    files = {top: (f"{top}.py", f"{top}/__init__.py") for top in tops}
    own = {package} | {top for top in tops for file in files[top] for folder in folders if (folder / file).is_file()}
    return [module for name, module in list(sys.modules.items()) if name.partition(".")[0] in own]


def digests_of(modules: Iterable[ModuleType]) -> dict[str, object]:
    """Return a digest for each global and class attribute, by its full name."""
    values: dict[str, Any] = {}
    for module in modules:
        for name, value in vars(module).items():
            values[f"{module.__name__}.{name}"] = value
            if isinstance(value, type) and value.__module__ == module.__name__:
                values |= {f"{module.__name__}.{name}.{key}": item for key, item in vars(value).items()}
    values = {name: value for name, value in values.items() if not name.endswith(("__", "._abc_impl"))}
    snapshot = Snapshot(Attributes(values=values, named={}), lambda _name, _position, _item: False)
    return {name: snapshot.digest(name) for name in values}
