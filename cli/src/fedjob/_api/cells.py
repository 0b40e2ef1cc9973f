"""Turn a class of a notebook or a script into the source of a module, with the globals that it uses.

`Job` does this for a trainer or an algorithm that the clients' processes could not import. The class travels as source,
since a pickle cannot be reviewed and may take data along. The module has no other statement of the notebook, so a
script needs no ``__main__`` guard. Whatever the source would not reproduce is refused.
"""

import abc
import ast
import copy
import dataclasses
import functools
import inspect
import linecache
import symtable
import sys
from collections.abc import Iterator
from pathlib import PurePath
from types import CodeType
from typing import Any, Final, TypeAlias

import numpy as np

from fedjob._errors import UsageError

MAIN: Final = frozenset({"__main__", "__mp_main__"})
"""The module names of a notebook or a script; the second is used in a child process of ``multiprocessing``."""
MAX_CONSTANT: Final = 2000
"""Longest constant in characters. A longer one is probably data, which must not travel as code."""
Definition: TypeAlias = ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef


def refusal(name: str, problem: str) -> UsageError:
    """Return the error for a class that cannot travel."""
    remedy = (
        "Define the class at the top level of a cell, and let it use only imports, constants, functions and classes; "
        "load data in its constructor. Or move it to a file, as with %%writefile trainer.py, and import it."
    )
    return UsageError(f"{name} cannot be sent to the clients as source: {problem}", remedy=remedy)


def module_source(trainer: Any) -> str:
    """Return a module that defines a class as it is now.

    Raises:
        UsageError: If the source would not give the same class.
    """
    module = _Module(trainer.__qualname__, vars(sys.modules[trainer.__module__]))
    module.check_current(trainer)
    module.pending.append(trainer.__qualname__.partition(".")[0])
    while module.pending:
        module.add(module.pending.pop(0))
    head = "\n".join(["from __future__ import annotations", *sorted(module.imports)])
    return "\n\n\n".join([head, *module.parts]) + "\n"


class _Module:
    """The generated module, collected from the notebook's ``namespace``. Errors call the class ``title``."""

    def __init__(self, title: str, namespace: dict[str, Any]) -> None:
        self._title = title
        self._globals = namespace
        self._known = {"__name__", "__doc__"}
        self.imports: set[str] = set()
        self.parts: list[str] = []
        self.pending: list[str] = []
        """Classes that only the bodies of functions use. They come later, as they may be subclasses."""

    def check_current(self, value: Any) -> None:
        """Refuse a class or function whose name has since been given to another, as by running its cell again."""
        outermost, *inner_names = value.__qualname__.split(".")
        current = self._globals.get(outermost)
        for name in inner_names:
            current = getattr(current, name, None)
        if value.__module__ in MAIN and current is not value:
            raise refusal(self._title, f"{value.__qualname__} was defined again; run the cells that use it again")

    def add(self, name: str) -> None:
        """Add the statements that give a global its present value, after those that they depend on."""
        if name in self._known or name not in self._globals:  # a builtin, or an error that the client will report
            return
        self._known.add(name)
        value = self._globals[name]
        home = getattr(value, "__module__", None)
        defined_name = getattr(value, "__qualname__", "<")  # the default is the name of no global
        if inspect.ismodule(value) and value.__name__ not in MAIN:
            self.imports.add(f"import {value.__name__}" + ("" if value.__name__ == name else f" as {name}"))
        elif (text := self._constant(value)) is not None:
            self.parts.append(f"{name} = {text}")
        elif home in MAIN and defined_name == name:
            self._define(value)
        elif home in MAIN and self._globals.get(defined_name) is value:  # an alias, as after `Net = SmallNet`
            self.add(defined_name)
            self.parts.append(f"{name} = {defined_name}")
        elif statement := self._import_of(name, value):
            self.imports.add(statement)
        else:
            self._add_settings(name, value)

    def _add_settings(self, name: str, value: Any) -> None:
        """Add an instance of one of the notebook's dataclasses, if all its attributes are constants."""
        kind = type(value)
        texts: dict[str, str | None] = {}
        if dataclasses.is_dataclass(kind) and kind.__module__ in MAIN:
            texts = {key: self._constant(item) for key, item in getattr(value, "__dict__", {}).items()}
        if not texts or None in texts.values():
            problem = f"it uses the global {name}, of type {kind.__name__}"
            if kind.__module__ == "builtins":
                problem += ", which may have data, since it is long or the cells do not spell out its values"
            raise refusal(self._title, problem)
        self.check_current(kind)
        self.add(kind.__qualname__.partition(".")[0])
        values = ", ".join(f"{key}={text}" for key, text in texts.items())
        self.parts.append(f"{name} = object.__new__({kind.__qualname__})\n{name}.__dict__.update({values})")

    def _constant(self, value: Any) -> str | None:
        """Return an expression for a small, plain value; ``None`` for any other value."""
        kind = type(value)
        if isinstance(value, PurePath):
            self.imports.add("import pathlib as _pathlib")
            return f"_pathlib.Path({str(value)!r})"
        if isinstance(value, np.integer | np.floating | np.bool_) and (item := self._constant(value.item())):
            self.imports.add("import numpy as _numpy")
            return f"_numpy.dtype({value.dtype.name!r}).type({item})"
        if kind.__module__ == "torch" and kind.__name__ in {"device", "dtype"}:
            self.imports.add("import torch as _torch")
            return f"_torch.device({str(value)!r})" if kind.__name__ == "device" else f"_{value}"
        if kind.__module__ != "builtins" or len(text := repr(value)) > MAX_CONSTANT:
            return None
        try:
            is_same = ast.literal_eval(text) == value
        except (ValueError, SyntaxError):
            return f"float({text!r})" if kind is float else None  # nan and inf have no literal
        if not self._is_written(value):
            return None
        if kind is set and value:  # its order differs between processes
            text = "{" + ", ".join(sorted(map(repr, value))) + "}"
        return text if is_same else None

    def _is_written(self, value: Any, *, is_nested: bool = False) -> bool:
        """Return false for a list or a text that the cells do not spell out, as the rows of a file would be."""
        if isinstance(value, str | bytes):
            return value in self._literals or not (is_nested or len(value.splitlines()) > 1)
        if not isinstance(value, list | tuple | set | dict):
            return not is_nested or value is None or isinstance(value, bool) or abs(value) in self._literals
        items = [*value, *value.values()] if isinstance(value, dict) else value
        is_shape = not is_nested and all(type(item) is int for item in items)  # or a range
        return is_shape or all(self._is_written(item, is_nested=True) for item in items)

    @functools.cached_property
    def _literals(self) -> set[object]:
        nodes = [node for _, tree in self._cells for node in ast.walk(tree)]
        keywords = {node.arg for node in nodes if isinstance(node, ast.keyword)}  # as in dict(rate=0.1)
        return keywords | {node.value for node in nodes if isinstance(node, ast.Constant)}

    def _import_of(self, name: str, value: Any) -> str | None:
        """Return a statement that imports a value: as the notebook did, or else from the module that defines it."""
        statements = (node for _, tree in self._cells for node in ast.walk(tree) if isinstance(node, ast.ImportFrom))
        origins = [
            (node.module, alias.name)
            for node in statements
            for alias in node.names
            if (alias.asname or alias.name) == name
        ]
        for home, defined_name in (
            *origins,
            (getattr(value, "__module__", None), getattr(value, "__qualname__", name)),
        ):
            if home and home not in MAIN and getattr(sys.modules.get(home), defined_name, None) is value:
                return f"from {home} import {defined_name}" + ("" if defined_name == name else f" as {name}")
        return None

    @functools.cached_property
    def _cells(self) -> list[tuple[str, ast.Module]]:
        """The sources of the notebook or script, newest first."""
        texts = [
            *reversed(self._globals.get("_ih", ())),  # IPython's history of inputs
            "".join(linecache.getlines(self._globals.get("__file__", ""))),
        ]
        return [(text, _parsed(text)) for text in texts]

    def _define(self, value: Any) -> None:
        """Add the source of a class or function, with the globals that it uses."""
        text, node = self._find(value)
        if node.col_offset:  # indented, as below an `if`, so its lines cannot be copied
            source = ast.unparse(node)
        else:
            first_line = min(inner.lineno for inner in (node, *node.decorator_list))
            source = "\n".join(text.split("\n")[first_line - 1 : node.end_lineno])
        used_at_definition = _globals_of(symtable.symtable(ast.unparse(_without_bodies(node)), "", "exec"))
        used = _globals_of(symtable.symtable(source, "", "exec"))
        later = {name for name in used - used_at_definition if inspect.isclass(self._globals.get(name))}
        for name in sorted(used - later):
            self.add(name)
        self.pending += sorted(later)
        for attribute in (inner for inner in ast.walk(node) if isinstance(inner, ast.Attribute)):
            root, _, rest = ast.unparse(attribute).partition(".")
            package = self._globals.get(root)
            if inspect.ismodule(package) and (submodule := f"{package.__name__}.{rest}") in sys.modules:
                self.imports.add(f"import {submodule} as _")  # importing the package may not import it
        self.parts.append("\n".join([source, *self._changes(value, node)]))

    def _find(self, value: Any) -> tuple[str, Definition]:
        """Return the cell and the statement that defined a value. The code of a function knows its cell and line."""
        members = vars(value).values() if inspect.isclass(value) else [value]
        codes = [code for member in members if (code := _code_of(member)) and _is_written_in(code, value)]
        cells = self._cells
        if codes:
            text = "".join(linecache.getlines(codes[0].co_filename))
            cells = [(text, _parsed(text))]
        for text, tree in cells:
            definitions = [
                node for node in ast.walk(tree) if isinstance(node, Definition) and node.name == value.__name__
            ]
            if codes:  # the right definition is the first that does not end before the function starts
                candidates = [node for node in definitions if codes[0].co_firstlineno <= (node.end_lineno or 0)]
                definitions = sorted(candidates, key=lambda node: node.lineno)[:1]
            if len(definitions) == 1:
                return text, definitions[0]
            if definitions:
                raise refusal(self._title, f"{value.__name__} is defined twice in one cell")
        raise refusal(self._title, f"this interpreter has not kept the source of {value.__name__}")

    def _changes(self, value: Any, node: Definition) -> Iterator[str]:
        """Yield assignments that restore a class's constants, such as one that ``Net.rate = 0.1`` has changed later.

        Other changes, such as a replaced method, cannot be restored, and are refused.
        """
        if not isinstance(node, ast.ClassDef):
            self._check_defaults(value, node)
            return
        for base in value.__bases__:
            self.check_current(base)
        methods = {statement.name: statement for statement in node.body if isinstance(statement, ast.FunctionDef)}
        assigned = {ast.unparse(statement) for statement in node.body if isinstance(statement, ast.Assign)}
        scope = symtable.symtable(ast.unparse(node), "", "exec").get_children()[-1]
        # Metaclasses, decorators and NamedTuple add attributes of their own, which are not the user's changes.
        is_plain = type(value) in {type, abc.ABCMeta} and not node.decorator_list and not issubclass(value, tuple)
        for name, member in vars(value).items():
            code = _code_of(member)
            text = None if name.startswith("__") else self._constant(member)
            is_public = not name.startswith("_")
            if name in methods and code and _is_written_in(code, value):
                self._check_defaults(member, methods[name])
            elif text is not None:
                is_in_source = f"{name} = {text}" in assigned
                if not is_in_source and (is_plain or is_public):
                    yield f"{node.name}.{name} = {text}"
            else:
                is_replaced_method = name in methods and not methods[name].decorator_list
                is_added = is_plain and is_public and name not in scope.get_identifiers()
                if is_replaced_method or is_added:
                    raise refusal(self._title, f"{node.name}.{name} was set outside the class")

    def _check_defaults(self, function: Any, node: ast.FunctionDef | ast.AsyncFunctionDef) -> None:
        """Refuse ``def fit(rate=RATE)`` if ``RATE`` has changed since: the module would have the new default."""
        function = inspect.unwrap(function)
        values = [
            *(getattr(function, "__defaults__", None) or ()),
            *(getattr(function, "__kwdefaults__", None) or {}).values(),
        ]
        for default, value in zip(filter(None, (*node.args.defaults, *node.args.kw_defaults)), values, strict=False):
            now = self._globals.get(default.id, value) if isinstance(default, ast.Name) else value
            if self._constant(now) != self._constant(value):
                changed = f"{ast.unparse(default)} has changed since it became a default of {node.name}"
                raise refusal(self._title, f"{changed}; run that cell again")


def _parsed(text: str) -> ast.Module:
    try:
        return ast.parse(text)
    except (SyntaxError, ValueError):
        return ast.Module([], [])


def _code_of(member: Any) -> CodeType | None:
    return getattr(inspect.unwrap(member.fget if isinstance(member, property) else member), "__code__", None)  # type: ignore[arg-type]


def _is_written_in(code: CodeType, value: Any) -> bool:
    """Return whether a function was written in a definition, and not generated or attached later."""
    return bool(code.co_qualname.partition(".")[0] == value.__name__)


def _without_bodies(node: Definition) -> Definition:
    node = copy.deepcopy(node)
    for inner in ast.walk(node):
        if isinstance(inner, ast.FunctionDef | ast.AsyncFunctionDef):
            inner.body = [ast.Pass()]
    return node


def _globals_of(scope: symtable.SymbolTable) -> set[str]:
    is_function = isinstance(scope, symtable.Function)  # in a class, `rate = rate` reads a global
    names = {
        symbol.get_name()
        for symbol in scope.get_symbols()
        if symbol.is_referenced() and (symbol.is_global() or not is_function)
    }
    return names.union(*map(_globals_of, scope.get_children()))
