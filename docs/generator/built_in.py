"""The module `fedjob_protocol.builtin`: names and parameters of all built-in strategies, models and data sets.

The classes of parameters are copied from the modules that declare them, with the names that they refer to.
"""

import ast
import inspect
import subprocess
import sys
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from pkgutil import iter_modules, resolve_name
from textwrap import wrap
from types import ModuleType
from typing import Any, Final

from fedjob_client.differential.dense import LAYERS
from fedjob_client.models._family import Family
from fedjob_protocol.algorithms._traits import AVERAGING, ROBUST_AVERAGING
from fedjob_protocol.declaration import DECLARATION, Declaration, ModelTraits
from fedjob_protocol.strategies.strategy import RobustStrategy
from fedjob_protocol.tables.summary import Outcome

ROOT: Final = Path(__file__).parents[2]
TABLES: Final = {
    "STRATEGIES": "fedjob_protocol.strategies",
    "MODELS": "fedjob_client.models",
    "DATA_SETS": "fedjob_client.data",
}
"""By table: the package whose modules declare its entries."""
HEAD: Final = '''"""Names and parameters of the built-in strategies, models and data sets.

Made by `make generate` from the classes and functions marked with `fedjob_protocol.declaration.built_in`: change those.
"""
'''
TABLE: Final = '''BUILT_IN: Final[Mapping[str, tuple[type[Message], str]]] = {ROWS}
"""Parameters, and ``module:name`` of the implementation."""


def implementation(name: str) -> Any:
    """Import a built-in strategy, model or data set."""
    return resolve_name(BUILT_IN[name][1])


def _parameters(package: str) -> Mapping[str, type[Message]]:
    return {name: parameters for name, (parameters, place) in BUILT_IN.items() if place.startswith(package)}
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
                if str(node.module).startswith("fedjob_client."):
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
    excerpt, tables, rows, with_path = Excerpt(), [], [], []
    for table, package in TABLES.items():
        entries = sorted(_declared(package), key=lambda entry: entry[0].name)
        for declaration, place in entries:
            rows.append(f'"{declaration.name}": ({declaration.parameters.__name__}, "{place}"),')
            with_path += [declaration.name] if declaration.needs_path else []
            kind, module = declaration.parameters, place.split(":")[0]
            if kind.__module__ == module:
                excerpt.add(import_module(module), kind.__name__)
            else:
                excerpt.imports.add(f"from {kind.__module__} import {kind.__name__}\n")
        tables.append(f'{table}: Final = _parameters("{package}")\n')
    excerpt.imports |= {
        "from collections.abc import Mapping\n",
        "from pkgutil import resolve_name\n",
        "from typing import Any, Final\n",
        "from fedjob_protocol.algorithms import Traits\n",
        "from fedjob_protocol.declaration import ModelTraits\n",
        "from fedjob_protocol.tables.summary import Outcome\n",
        "from fedjob_protocol.wire import Message\n",
    }
    tables.append(f"DATA_SETS_WITH_PATH: Final = frozenset({sorted(with_path)})\n")
    tables.append(f"TRAITS: Final[Mapping[str, Traits]] = {{{''.join(sorted(_traits()))}}}\n")
    tables.append(f"MODEL_TRAITS: Final[Mapping[str, ModelTraits]] = {{{''.join(sorted(_model_traits()))}}}\n")
    parts = [HEAD, *sorted(excerpt.imports), *excerpt.texts.values(), TABLE.replace("ROWS", "".join(rows)), *tables]
    return _formatted("".join(parts))


def _traits() -> Iterator[str]:
    """Yield an entry of a dict for each strategy and algorithm."""
    for declaration, place in _declared(TABLES["STRATEGIES"]):
        kind = resolve_name(place)
        traits = getattr(kind, "traits", ROBUST_AVERAGING if issubclass(kind, RobustStrategy) else AVERAGING)
        fields = ", ".join(f"{name}={value}" for name, value in traits.model_dump(exclude_defaults=True).items())
        yield f'"{declaration.name}": Traits({fields}),'


def _model_traits() -> Iterator[str]:
    """Yield an entry of a dict for each model."""
    for declaration, place in _declared(TABLES["MODELS"]):
        kind = resolve_name(place)
        declared = getattr(kind, "traits", None) or ModelTraits(
            outcome=Outcome.CLASSES if kind.is_classifier else Outcome.VALUES
        )
        derived = {
            "is_regression": issubclass(kind, Family),
            "takes_images": not declared.data_set and kind.takes_images,
            "has_example_gradients": declaration.name in LAYERS,
        }
        fields = (
            f"{name}=Outcome.{value.name}" if isinstance(value, Outcome) else f"{name}={_literal(value)}"
            for name, value in declared.model_copy(update=derived).model_dump(exclude_defaults=True).items()
        )
        yield f'"{declaration.name}": ModelTraits({", ".join(fields)}),'


def _literal(value: object) -> str:
    """Return the source of a value. The formatter does not divide a long string."""
    return " ".join(map(repr, wrap(value, 90, drop_whitespace=False))) if isinstance(value, str) else repr(value)


def _declared(package: str) -> Iterator[tuple[Declaration, str]]:
    """Yield each declaration in the modules of a package, with its ``module:name``."""
    for info in iter_modules(import_module(package).__path__, f"{package}."):
        for name, value in vars(import_module(info.name)).items():
            declaration = getattr(value, "__dict__", {}).get(DECLARATION)
            if declaration is not None and value.__module__ == info.name:
                yield declaration, f"{info.name}:{name}"


def _defined(node: ast.stmt) -> set[str]:
    """Return the names that a top-level statement defines."""
    if isinstance(node, ast.ClassDef | ast.FunctionDef):
        return {node.name}
    targets: list[Any] = node.targets if isinstance(node, ast.Assign) else [getattr(node, "target", None)]
    return {target.id for target in targets if isinstance(target, ast.Name)}


def _formatted(text: str) -> str:
    for command in (["check", "--fix-only", "--quiet", "--select", "I"], ["format", "--quiet"]):
        name = ["--stdin-filename", "protocol/src/fedjob_protocol/builtin.py", "-"]
        ruff = [sys.executable, "-m", "ruff", *command, *name]
        done = subprocess.run(ruff, input=text, capture_output=True, text=True, check=True, cwd=ROOT)  # noqa: S603 - ours
        text = done.stdout
    return text
