"""Find the files that a job's code names, but that a process's copy of its folder lacks.

A library may report such a file in its own words, and code may silently do without it.
"""

import ast
import json
import os
from pathlib import Path

from fedjob._local.code import Code
from fedjob._observer import warn
from fedjob_operator._api.resolve import scripts_of
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_protocol._user_code.imports import follow_imports, syntax_tree
from fedjob_protocol._user_code.listing import is_left_out, matches
from fedjob_protocol._user_code.settings import entry_modules
from fedjob_protocol._user_code.workspace import Workspace


def warn_of_unlisted(spec: FederatedJobSpec, code: Code, workspace: Workspace) -> None:
    """Warn of the `unlisted` files."""
    if lacking := unlisted(spec, code, workspace):
        remedy = f"if it is no cache and no output, list it: inputs: {json.dumps(lacking, ensure_ascii=False)}"
        warn(f"warning: your code names {', '.join(lacking)}, which the clients do not get; {remedy}")


def unlisted(spec: FederatedJobSpec, code: Code, workspace: Workspace) -> list[str]:
    """Return the texts in the trainers, their arguments or the model's parameters that are paths or patterns of one."""
    home = Path(workspace.home)
    commands = scripts_of(spec).values()
    apps = [spec.model.parameters.get("clientapp")]
    modules = [module for group in spec.client_groups for module in entry_modules(group.trainer or "", apps) if module]
    imported = follow_imports(code.read, modules, [command.script for command in commands])
    texts = {argument.split("=", 1)[-1] for command in commands for argument in command.args}
    texts |= _strings(ascii(spec.model.parameters).encode())
    for name in imported.sources.keys() - imported.errors.keys():
        strings = list(filter(_may_be_path, _strings(imported.sources[name])))
        texts |= {*strings, *(os.path.join(os.path.dirname(name), text) for text in strings)}  # noqa: PTH118, PTH120
    paths = {os.path.normpath(text) for text in texts if _may_be_path(text)}
    copied = {part for entry in workspace.entries(workspace.data) for part in _with_folders(entry.name)}
    return [
        Path(path).as_posix()
        for path in sorted(paths)
        if not Path(path).anchor and not path.startswith(os.pardir) and not is_left_out(str(home / path))
        if set(matches(home, [path])) - copied
    ]


def _may_be_path(text: str) -> bool:
    return text.isprintable() and any(map(str.isalnum, text))


def _strings(source: bytes) -> set[str]:
    nodes = ast.walk(syntax_tree(source))
    return {node.value for node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str)}


def _with_folders(name: str) -> list[str]:
    parts = name.split(os.sep)  # noqa: PTH206 - a `Path` for each file is slow
    return [os.sep.join(parts[: depth + 1]) for depth in range(len(parts))]  # noqa: PTH118
