"""Keep the import paths of earlier releases working. Every program imports this first, so it imports little.

`install` adds a finder to Python's import system. The *successors* of an old path are the modules that hold its names.
A removed module with one successor becomes its alias. Any other gets a ``__getattr__`` that searches the successors.
"""

import functools
import importlib
import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import find_spec, resolve_name
from types import CodeType, ModuleType
from typing import Any, Final

MOVED: Final[dict[str, list[str]]] = {}
"""The modules that hold the names of each old path. `install` adds a package's ``_compat.moved_modules``."""
_WITH_FILE: Final[set[str]] = set()
"""The paths in `MOVED` that are still modules. A file at any other is left over from an earlier installation."""


class _Finder:
    """Finds the modules in `MOVED`."""

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        if name not in MOVED:
            return None
        spec = PathFinder.find_spec(name, path, target) if name in _WITH_FILE else None
        if spec is not None and spec.origin is not None:
            spec.loader = _SplitModuleLoader(name, spec.origin)
            return spec
        is_package = any(other.startswith(f"{name}.") for other in MOVED)
        return ModuleSpec(name, _RemovedModuleLoader(), is_package=is_package)  # type: ignore[arg-type]


class _SplitModuleLoader(SourceFileLoader):
    """Loads a module that has given some of its names to others."""

    def exec_module(self, module: ModuleType) -> None:  # type: ignore[explicit-override]
        super().exec_module(module)
        _forward(module)


class _Doctor(ModuleType):
    """``fedjob.doctor`` is a module in 0.1.0 and a function since; importing the module hides the function."""

    def __call__(self, **where: Any) -> Any:
        return importlib.import_module("fedjob._api.functions").doctor(**where)


class _RemovedModuleLoader:
    """Stands in for a module that has no file."""

    def create_module(self, spec: ModuleSpec) -> ModuleType | None:
        return _Doctor(spec.name) if spec.name == "fedjob.doctor" else None

    def exec_module(self, module: ModuleType) -> None:
        successors = MOVED[module.__name__]
        is_package = hasattr(module, "__path__")
        if len(successors) != 1 or is_package:
            _forward(module)
        else:  # the same object, so that assignments to it take effect
            sys.modules[module.__name__] = importlib.import_module(successors[0])

    def get_code(self, name: str) -> CodeType | None:
        """Return the code for ``python -m``."""
        spec = find_spec(MOVED[name][0])
        return spec.loader.get_code(spec.name) if spec and isinstance(spec.loader, SourceFileLoader) else None


def _forward(module: ModuleType) -> None:
    """Let a module look in its successors for the attributes that it lacks."""
    vars(module).setdefault("__getattr__", lambda attribute: moved(module.__name__, attribute))


def moved(name: str, attribute: str) -> Any:
    """Return an attribute that the module ``name`` had in a release."""
    if f"{name}.{attribute}" in MOVED:
        return importlib.import_module(f"{name}.{attribute}")
    # `from package import module` tries the attribute first, and must not import the successors for that.
    is_submodule = PathFinder.find_spec(attribute, vars(sys.modules[name]).get("__path__", []))
    if not attribute.startswith("_") and not is_submodule:
        for successor in map(importlib.import_module, MOVED[name]):
            if attribute in vars(successor):
                return _with_old_arguments(vars(successor)[attribute])
    raise AttributeError(f"module {name!r} has no attribute {attribute!r}")


def _with_old_arguments(value: Any) -> Any:
    """Let a function with the argument ``cluster`` also take it as ``kubectl``, its name in earlier releases."""
    code = getattr(value, "__code__", None)
    if code is None or "cluster" not in code.co_varnames[: code.co_argcount]:
        return value

    @functools.wraps(value)
    def call(*arguments: Any, **named: Any) -> Any:
        renamed = {"cluster" if name == "kubectl" else name: argument for name, argument in named.items()}
        return value(*arguments, **renamed)

    return call


def install(package: str = "fedjob_protocol") -> None:
    """Make the old paths of one of our packages importable in this process."""
    tables = importlib.import_module(f"{package}._compat.moved_modules")
    _WITH_FILE.add(package)
    _WITH_FILE.update(resolve_name(path, package) for path in tables.SPLIT)
    for old_path, successors in (tables.SPLIT | tables.MOVED).items():
        MOVED[resolve_name(old_path, package)] = [resolve_name(successor, package) for successor in successors]
    MOVED.setdefault(package, [])
    _forward(sys.modules[package])
    if _Finder not in sys.meta_path:
        sys.meta_path.insert(0, _Finder)
