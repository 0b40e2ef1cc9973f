"""Find the name ``module:Class`` under which other processes can import a trainer or an algorithm.

`Job` calls this when it is given a class. The result includes the job's *code*: the folder to import from, and a
generated module for each class from a notebook or a script.
"""

import hashlib
import inspect
import re
import sys
from collections.abc import Mapping
from pathlib import Path
from types import ModuleType

from fedjob._api.cells import MAIN, module_source, refusal
from fedjob._errors import UsageError
from fedjob._local.code import Code
from fedjob_protocol._packages import OUR_PACKAGES
from fedjob_protocol._registry.builtin import BUILT_IN, STRATEGIES
from fedjob_protocol.algorithms import Algorithm
from fedjob_protocol.strategies.strategy import MeanStrategy, RobustStrategy


def locate_strategy(section: object, code: Code) -> tuple[object, Code]:
    """Return the argument ``strategy`` with ``module:Class`` in place of a class, and the code that has it."""
    strategy = section.get("name") if isinstance(section, Mapping) else section
    if isinstance(strategy, Algorithm | MeanStrategy | RobustStrategy):
        example = f'strategy={{"name": {type(strategy).__name__}, "parameters": {{…}}}}'
        raise UsageError(f"the strategy is an object; pass its class, since each program creates its own: {example}")
    if not inspect.isclass(strategy):
        return section, code
    name, code = locate(strategy, code, "algorithm")
    name = next((known for known in STRATEGIES if BUILT_IN[known][1] == name), name)
    return {**section, "name": name} if isinstance(section, Mapping) else name, code


def locate(trainer: object, code: Code, prefix: str = "trainer") -> tuple[str, Code]:
    """Return ``module:Class`` for a class, and the code that has it.

    Raises:
        UsageError: If another process cannot get the same class.
    """
    if not inspect.isclass(trainer) and not inspect.isfunction(trainer):
        kind = type(trainer).__name__
        raise UsageError(f"the trainer is an object of type {kind}; pass its class, since each client creates its own")
    name = trainer.__qualname__
    module = sys.modules.get(trainer.__module__)
    if "<" in name:
        raise refusal(name, "it is defined inside a function")
    file = getattr(module, "__file__", None)
    if trainer.__module__ in MAIN:
        source = module_source(trainer)
        stem = f"{prefix}_{hashlib.sha256(source.encode()).hexdigest()[:12]}"
        return f"{stem}:{name}", Code(_folder_for(source, code), {**code.modules, f"{stem}.py": source})
    if module is None or file is None:
        raise refusal(name, f"its module {trainer.__module__} has no file")
    return f"{module.__name__}:{name}", Code(_root(module) or code.folder, code.modules)


def _folder_for(source: str, code: Code) -> Path:
    """Return the folder of the user's modules that a source imports."""
    names = re.findall(r"^\s*(?:from|import) (\w+)", source, re.MULTILINE)
    roots = {root for name in names if name in sys.modules and (root := _root(sys.modules[name]))}
    return code.folder if code.folder in roots or not roots else min(roots)


def _root(module: ModuleType) -> Path | None:
    """Return the folder from which a module was imported, unless it is installed."""
    top = module.__name__.partition(".")[0]
    places = [*getattr(module, "__path__", ()), getattr(module, "__file__", None)]
    if not places[0] or top in sys.stdlib_module_names or top in OUR_PACKAGES:
        return None
    root = Path(places[0]).absolute().parents[module.__name__.count(".")].resolve()
    return None if root.name in {"site-packages", "dist-packages"} else root
