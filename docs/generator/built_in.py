"""The module `_registry.builtin`: names and parameters of all built-in strategies, models and data sets.

The classes of parameters are copied from the modules that declare them, with the names that they refer to.
"""

import ast
import inspect
import subprocess
import sys
from collections.abc import Iterator
from enum import Enum
from fnmatch import fnmatchcase
from functools import cache
from importlib import import_module
from pathlib import Path
from pkgutil import resolve_name
from textwrap import wrap
from types import ModuleType
from typing import Any, Final, get_args

from fedjob_client._cuda.choice import LINKS, NETWORKS
from fedjob_client._differential.dense import LAYERS
from fedjob_client._models.family import Family
from fedjob_client._vectorize.group import DENSE
from fedjob_protocol._registry.workloads import PartName
from fedjob_protocol._tables.summary import Outcome
from fedjob_protocol.algorithms._traits import AVERAGING, ROBUST_AVERAGING
from fedjob_protocol.declaration import DECLARATION, Declaration, ModelTraits
from fedjob_protocol.strategies.strategy import RobustStrategy

ROOT: Final = Path(__file__).parents[2]
WORKLOADS: Final = ROOT / "workloads/src/fedjob_workloads"
NEWTON_MODULE: Final = "fedjob_workloads._tables.newton.strategy"
"""Its jobs belong to the tables by their data set, like those with any other strategy."""
TABLES: Final = {
    "STRATEGIES": ("fedjob_protocol.strategies.*", "fedjob_workloads.*.algorithm", NEWTON_MODULE),
    "MODELS": ("fedjob_client._models.*", "fedjob_workloads.*.declaration"),
    "STUDY_FAMILIES": ("fedjob_workloads._studies.*",),
    "DATA_SETS": ("fedjob_client._datasets.*", "fedjob_workloads._tables.*"),
}
"""By table: the modules that may declare its entries."""
COPIED_FROM: Final = ("fedjob_client.", "fedjob_protocol.strategies.", "fedjob_workloads.")
"""The packages that the generated module must not import."""
HEAD: Final = '''"""Names and parameters of the built-in strategies, models and data sets.

Made by `make generate` from the classes and functions marked with `fedjob_protocol.declaration.built_in`: change those.
"""
'''
NOT_COPIED: Final = "fedjob_workloads._studies."
"""Its parameters need the parser of formulas, so they are imported when a job asks for them."""
TABLE: Final = '''BUILT_IN: Final[Mapping[str, tuple[type[Message] | str, str]]] = {ROWS}
"""The class of the parameters or its ``module:name``, and the ``module:name`` of the implementation."""


def implementation(name: str) -> Any:
    """Import a built-in strategy, model or data set."""
    return resolve_name(BUILT_IN[name][1])


def _parameters(*names: str) -> Mapping[str, type[Message]]:
    return ParameterClasses({name: BUILT_IN[name][0] for name in names})
'''


class Excerpt:
    """Source of some top-level names of modules, with everything that it refers to."""

    def __init__(self) -> None:
        self.imports: set[str] = set()
        self.texts: dict[str, str] = {}

    def add(self, module: ModuleType, name: str) -> None:
        """Add a name unless it is local or built into Python; dependencies come first."""
        source = inspect.getsource(module)
        nodes = ast.parse(source).body
        for node, following in zip(nodes, [*nodes[1:], None], strict=True):
            if isinstance(node, ast.ImportFrom) and name in {alias.name for alias in node.names}:
                if str(node.module).startswith(COPIED_FROM):
                    self.add(import_module(str(node.module)), name)
                else:
                    self.imports.add(f"from {node.module} import {name}\n")
            elif name in _defined(node) and name not in self.texts:
                for inner in ast.walk(node):
                    if isinstance(inner, ast.Name) and inner.id != name:
                        self.add(module, inner.id)
                is_described = isinstance(following, ast.Expr) and not isinstance(node, ast.ClassDef)
                end = following.end_lineno if is_described and following is not None else node.end_lineno
                self.texts[name] = "\n".join(source.splitlines()[node.lineno - 1 : end]) + "\n"


def built_in() -> str:
    """Return the source of the module."""
    excerpt = Excerpt()
    tables = []
    rows = []
    with_path = []
    for table in TABLES:
        entries = sorted(_declared(table), key=lambda entry: entry[0].name)
        for declaration, place in entries:
            module, name = declaration.parameters.__module__, declaration.parameters.__name__
            if module.startswith(NOT_COPIED):
                name = f'"{module}:{name}"'
            elif module.startswith(COPIED_FROM):
                excerpt.add(import_module(module), name)
            else:
                excerpt.imports.add(f"from {module} import {name}\n")
            rows.append(f'"{declaration.name}": ({name}, "{place}"),')
            if declaration.needs_path:
                with_path.append(declaration.name)
        names = tuple(declaration.name for declaration, _ in entries)
        tables.append(f"{table}: Final = _parameters{names}\n")
    excerpt.imports |= {
        "from collections.abc import Mapping\n",
        "from pkgutil import resolve_name\n",
        "from typing import Any, Final\n",
        "from fedjob_protocol.algorithms import Traits\n",
        "from fedjob_protocol.declaration import Link, ModelTraits, StudyMethod\n",
        "from fedjob_protocol._registry.parameter_classes import ParameterClasses\n",
        "from fedjob_protocol._tables.summary import Outcome\n",
        "from fedjob_protocol.wire import Message\n",
    }
    tables.append(f"DATA_SETS_WITH_PATH: Final = frozenset({sorted(with_path)})\n")
    tables.append(f"TRAITS: Final[Mapping[str, Traits]] = {{{''.join(sorted(_traits()))}}}\n")
    tables.append(f"FAMILIES: Final[Mapping[str, ModelTraits]] = {{{''.join(sorted(_family_entries()))}}}\n")
    tables.append('"""The families of regressions, which a study may name as its ``model``."""\n')
    tables.append(f"MODEL_TRAITS: Final[Mapping[str, ModelTraits]] = {{{''.join(sorted(_model_entries()))}}}\n")
    tables.append(f"WORKLOAD_OF_ALGORITHM: Final[Mapping[str, str]] = {_owners('STRATEGIES')}\n")
    tables.append(f"WORKLOAD_OF_MODEL: Final[Mapping[str, str]] = {_owners('MODELS')}\n")
    tables.append(f"WORKLOAD_OF_DATA: Final[Mapping[str, str]] = {_owners('DATA_SETS')}\n")
    tables.append(f"WORKLOAD_PARTS: Final[Mapping[str, Mapping[str, str]]] = {_workload_parts()}\n")
    parts = [HEAD, *sorted(excerpt.imports), *excerpt.texts.values(), TABLE.replace("ROWS", "".join(rows)), *tables]
    return _formatted("".join(parts))


def _traits() -> Iterator[str]:
    """Yield an entry of a dict for each strategy and algorithm."""
    for declaration, place in _declared("STRATEGIES"):
        kind = resolve_name(place)
        traits = getattr(kind, "traits", ROBUST_AVERAGING if issubclass(kind, RobustStrategy) else AVERAGING)
        fields = ", ".join(f"{name}={value}" for name, value in traits.model_dump(exclude_defaults=True).items())
        yield f'"{declaration.name}": Traits({fields}),'


def _model_traits() -> Iterator[tuple[str, ModelTraits]]:
    """Yield each model's name and traits, including the derived ones."""
    for declaration, place in _declared("MODELS"):
        kind = resolve_name(place)
        declared = getattr(kind, "traits", None) or ModelTraits(
            outcome=Outcome.CLASSES if kind.is_classifier else Outcome.VALUES
        )
        derived = {
            "is_regression": issubclass(kind, Family),
            "takes_images": not declared.data_set and kind.takes_images,
            "is_dense": issubclass(kind, DENSE),
            "has_example_gradients": declaration.name in LAYERS,
            "gpu_library": "numba" if kind in LINKS else "torch" if kind in NETWORKS else None,
        }
        yield declaration.name, declared.model_copy(update=derived)


def _family_entries() -> Iterator[str]:
    """Yield an entry of a dict for each regression, including those that only studies have."""
    families = {name: traits for name, traits in _model_traits() if traits.is_regression}
    families |= {declaration.name: resolve_name(place).traits for declaration, place in _declared("STUDY_FAMILIES")}
    for name, traits in families.items():
        yield f'"{name}": {_literal(traits)},'


def _model_entries() -> Iterator[str]:
    """Yield an entry of a dict for each model."""
    for name, traits in _model_traits():
        source = f'FAMILIES["{name}"]' if traits.is_regression else _literal(traits)
        yield f'"{name}": {source},'


def _literal(value: object) -> str:
    """Return the source of a value."""
    if isinstance(value, ModelTraits):
        fields = (f"{name}={_literal(each)}" for name, each in value.model_dump(exclude_defaults=True).items())
        return f"ModelTraits({', '.join(fields)})"
    if isinstance(value, tuple):
        return f"({', '.join(map(_literal, value))}{',' if len(value) == 1 else ''})"
    if isinstance(value, Enum):
        return f"{type(value).__name__}.{value.name}"
    if isinstance(value, str):  # the formatter does not divide a long string
        return " ".join(map(ascii, wrap(value, 90, drop_whitespace=False)))
    return repr(value)


def _owners(table: str) -> dict[str, str]:
    """Return the workload of each entry of a table that one declares."""
    owners = {}
    for declaration, place in _declared(table):
        package, folder, *_ = place.split(".")
        if package == WORKLOADS.name and not place.startswith(NEWTON_MODULE):
            owners[declaration.name] = folder.removeprefix("_")
    return owners


def _workload_parts() -> dict[str, dict[str, str]]:
    """Return the ``module:name`` of each part of each workload."""
    workloads = {}
    for folder in sorted(file.parent for file in WORKLOADS.glob("*/__init__.py")):
        package = f"{WORKLOADS.name}.{folder.name}"
        parts = [part for part in get_args(PartName) if (folder / f"{part}.py").is_file()]
        workloads[folder.name.removeprefix("_")] = {part: f"{package}.{part}:{part.upper()}" for part in parts}
    return workloads


def _declared(table: str) -> Iterator[tuple[Declaration, str]]:
    """Yield each declaration of a table, with its ``module:name``."""
    for module in _declaring_modules():
        if _table_of(module) != table:
            continue
        for name, value in vars(import_module(module)).items():
            declaration = getattr(value, "__dict__", {}).get(DECLARATION)
            if declaration is not None and value.__module__ == module:
                yield declaration, f"{module}:{name}"


@cache
def _declaring_modules() -> list[str]:
    """List the modules with ``@built_in``. All sources are searched, so that a misplaced one is an error."""
    modules = []
    for source in (*ROOT.glob("*/src"), *ROOT.glob("images/*/src")):
        for file in source.rglob("*.py"):
            if b"\n@built_in(" in file.read_bytes():
                path = file.relative_to(source).with_suffix("")
                modules.append(".".join(path.parts))
    return sorted(modules)


def _table_of(module: str) -> str:
    for table, patterns in TABLES.items():
        if any(fnmatchcase(module, pattern) for pattern in patterns):
            return table
    raise SystemExit(f"{module} uses @built_in, but belongs to no table; move it to one of {TABLES}")


def _defined(node: ast.stmt) -> set[str]:
    """Return the names that a top-level statement defines."""
    if isinstance(node, ast.ClassDef | ast.FunctionDef):
        return {node.name}
    targets: list[Any] = node.targets if isinstance(node, ast.Assign) else [getattr(node, "target", None)]
    return {target.id for target in targets if isinstance(target, ast.Name)}


def _formatted(text: str) -> str:
    for command in (["check", "--fix-only", "--quiet", "--select", "I"], ["format", "--quiet"]):
        name = ["--stdin-filename", "protocol/src/fedjob_protocol/_registry/builtin.py", "-"]
        ruff = [sys.executable, "-m", "ruff", *command, *name]
        done = subprocess.run(ruff, input=text, capture_output=True, text=True, check=True, cwd=ROOT)  # noqa: S603 - ours
        text = done.stdout
    return text
