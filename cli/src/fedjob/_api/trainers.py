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
    reference, code = locate(strategy, code, prefix="algorithm")
    # A built-in strategy goes by its short name, such as FedAdam.
    name = next((short for short in STRATEGIES if BUILT_IN[short][1] == reference), reference)
    if isinstance(section, Mapping):
        return {**section, "name": name}, code
    return name, code


def locate(trainer: object, code: Code, prefix: str = "trainer") -> tuple[str, Code]:
    """Return ``module:Class`` for a class, and the code that has it. ``prefix`` starts a generated module's name.

    Raises:
        UsageError: If another process cannot get the same class.
    """
    if not inspect.isclass(trainer) and not inspect.isfunction(trainer):
        kind = type(trainer).__name__
        raise UsageError(f"the trainer is an object of type {kind}; pass its class, since each client creates its own")
    name = trainer.__qualname__
    module = sys.modules.get(trainer.__module__)
    if "<" in name:  # as in main.<locals>.Net
        raise refusal(name, "it is defined inside a function")
    file = getattr(module, "__file__", None)
    if trainer.__module__ in MAIN:  # defined in the notebook or script itself
        source = module_source(trainer)
        stem = f"{prefix}_{hashlib.sha256(source.encode()).hexdigest()[:12]}"
        return f"{stem}:{name}", Code(_folder_for(source, code), {**code.modules, f"{stem}.py": source})
    if module is None or file is None:
        raise refusal(name, f"its module {trainer.__module__} has no file")
    return f"{module.__name__}:{name}", Code(_import_root(module) or code.folder, code.modules)


def _folder_for(source: str, code: Code) -> Path:
    """Return the folder of the user's modules that a source imports."""
    names = re.findall(r"^\s*(?:from|import) (\w+)", source, re.MULTILINE)
    roots = {root for name in names if name in sys.modules and (root := _import_root(sys.modules[name]))}
    if not roots or code.folder in roots:
        return code.folder
    return min(roots)  # only one can be used, and every run must choose the same


def _import_root(module: ModuleType) -> Path | None:
    """Return the folder from which a module was imported, unless it is installed."""
    top = module.__name__.partition(".")[0]
    places = [*getattr(module, "__path__", ()), getattr(module, "__file__", None)]
    place = places[0]  # a package's folder, or else the module's file
    if not place or top in sys.stdlib_module_names or top in OUR_PACKAGES:
        return None
    depth = module.__name__.count(".")  # nets.small is ROOT/nets/small.py
    root = Path(place).absolute().parents[depth].resolve()
    return None if root.name in {"site-packages", "dist-packages"} else root
