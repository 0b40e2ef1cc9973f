"""Tell from its source whether a trainer keeps state between rounds, by deriving from ``Stateful``.

``fedjob submit`` then gives each client a volume claim. The trainer is not imported, since this machine may lack its
libraries.
"""

import ast
from collections.abc import Iterable, Mapping
from contextlib import suppress


def declares_state(files: Mapping[str, bytes], trainers: Iterable[str]) -> bool:
    """Return whether one of some trainers, named as ``module:Class``, is a ``Stateful`` that keeps something."""
    classes: dict[str, list[ast.ClassDef]] = {}
    aliases: dict[str, str] = {}
    for source in (source for name, source in files.items() if name.endswith(".py")):
        with suppress(SyntaxError, ValueError):  # the pod reports it
            for node in ast.walk(ast.parse(source)):
                if isinstance(node, ast.ClassDef):
                    classes.setdefault(node.name, []).append(node)
                elif isinstance(node, ast.alias) and node.asname:
                    aliases[node.asname] = node.name
    names = [name.partition(":")[2] for name in trainers]
    seen = set()
    keeps_something = False
    while names:
        if (name := names.pop().rpartition(".")[2]) not in seen:
            seen.add(name)
            names += [
                aliases.get(name, name),
                *(ast.unparse(base) for definition in classes.get(name, ()) for base in definition.bases),
            ]
            keeps_something |= any(map(_keeps_something, classes.get(name, ())))
    return keeps_something and "Stateful" in seen and "Stateful" not in classes


def _keeps_something(kind: ast.ClassDef) -> bool:
    methods = [node for node in kind.body if isinstance(node, ast.FunctionDef) and node.name == "state_dict"]
    returns = [node for method in methods for node in ast.walk(method) if isinstance(node, ast.Return)]
    return any(ast.unparse(node) != "return {}" for node in returns)
