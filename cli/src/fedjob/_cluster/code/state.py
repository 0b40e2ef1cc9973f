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
    # Follow the trainers to all their base classes. Only bare names are compared, without their modules.
    pending = [trainer.partition(":")[2] for trainer in trainers]
    ancestors = set()
    keeps_something = False
    while pending:
        name = pending.pop().rpartition(".")[2]
        if name in ancestors:
            continue
        ancestors.add(name)
        pending.append(aliases.get(name, name))
        for definition in classes.get(name, ()):
            pending += [ast.unparse(base) for base in definition.bases]
            keeps_something |= _keeps_something(definition)
    is_stateful = "Stateful" in ancestors and "Stateful" not in classes  # a user's class of that name is not ours
    return is_stateful and keeps_something


def _keeps_something(kind: ast.ClassDef) -> bool:
    """Return whether a class has a ``state_dict`` that may return more than ``{}``."""
    methods = [node for node in kind.body if isinstance(node, ast.FunctionDef) and node.name == "state_dict"]
    returns = [node for method in methods for node in ast.walk(method) if isinstance(node, ast.Return)]
    return any(ast.unparse(node) != "return {}" for node in returns)
