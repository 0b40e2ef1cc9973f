"""Tell the user about files that a job names, and that are not sent with it."""

import ast
import os
import shlex
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path, PurePosixPath
from typing import Final

from fedjob._errors import UsageError
from fedjob._observer import option, warn
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._policy.script_commands import ScriptCommand
from fedjob_protocol._user_code.imports import syntax_tree
from fedjob_protocol._user_code.listing import matches
from fedjob_protocol._user_code.selection import NAMED_ONLY, Selection, Why

SHOWN: Final = 8
"""Files that are named for each reason to leave them out."""
_WORTH_A_WARNING: Final = frozenset({Why.NOT_PYTHON, Why.NOT_IMPORTED, Why.IGNORED, Why.SECRET})


def names_in_source(path: Path, source: bytes) -> set[str]:
    """Return the parts of the paths that a file's strings may be; raise `UsageError` if it is not valid Python."""
    try:
        tree = syntax_tree(source, path.name)
    except (SyntaxError, ValueError) as error:
        raise UsageError(f"{path} is not valid Python: {error}") from None
    return names_in([node.value for node in ast.walk(tree) if isinstance(node, ast.Constant)])


def names_in(value: object) -> set[str]:
    """Return the parts of the paths that the strings in nested lists and dictionaries may be."""
    if isinstance(value, str):
        return set(value.split("/"))
    if isinstance(value, list | dict):
        return set().union(*map(names_in, value.values() if isinstance(value, dict) else value))
    return set()


def missed(selection: Selection, names: Collection[str], *, with_folders: bool) -> list[str]:
    """Return the files that are left out although they have one of some names, and perhaps such folders."""
    unsent = [PurePosixPath(name) for name, why in selection.left_out.items() if why in _WORTH_A_WARNING]
    files = [path for path in unsent if path.name in names and str(path) in selection.left_out]
    known = [*files, *(PurePosixPath(name) for name in selection.files if not name.endswith(".py"))]
    folders = {folder for path in unsent for folder in path.parents[:-1] if with_folders and folder.name in names}
    folders -= {folder for path in known for folder in path.parents}
    outermost = [f"{folder}/" for folder in folders if folders.isdisjoint(folder.parents)]
    return [*map(str, files), *sorted(outermost)]


def report_unsent(
    selection: Selection,
    names: Collection[str],
    commands: Collection[ScriptCommand],
    folder: Path,
    *,
    inputs: Collection[str],
    for_sites: bool,
) -> None:
    """Warn if the code or an argument names something in the folder that the trainer will not find.

    Raises:
        UsageError: If sites would lack a file that is an argument, or one of the ``inputs`` that the code names. Their
            stewards would approve a job that fails.
    """
    sent = {path for name in selection.files for path in (Path(name), *Path(name).parents)}
    arguments = sorted(
        path.as_posix() for path in set(_relative_paths(commands)) - sent if os.path.lexists(folder / path)
    )
    # Scripts usually open their data and settings by a relative path.
    unsent = list(dict.fromkeys([*missed(selection, names, with_folders=bool(commands)), *arguments]))
    needed = {*arguments, *map(os.path.normpath, matches(folder, inputs))}
    if for_sites and (files := [name for name in unsent if name in needed and (folder / name).is_file()]):
        problem = f"the trainer or its args name {shortened(files, SHOWN, ', ')}, which is not sent to the sites"
        raise UsageError(f"{problem}; {_remedy(files, selection, 'remove it from the args or from spec.inputs')}")
    if unsent:
        remedy = _remedy(unsent, selection, "put data on a volume or in an object store")
        warn(f"warning: the trainer or its args name {shortened(unsent, SHOWN, ', ')}, which is not sent; {remedy}")


def _relative_paths(commands: Iterable[ScriptCommand]) -> Iterator[Path]:
    """Yield the arguments that may be such paths; of ``--config=a.yaml``, the part after the equals sign."""
    paths = (Path(argument.split("=", 1)[-1]) for command in commands for argument in command.args)
    return (path for path in paths if not path.anchor)


def _remedy(unsent: Iterable[str], selection: Selection, otherwise: str) -> str:
    reasons = {name: selection.left_out.get(name) or selection.left_out.get(f"{name}/") for name in unsent}
    sendable = [name for name, why in reasons.items() if why not in NAMED_ONLY and ".." not in Path(name).parts]
    if not sendable:
        return otherwise
    names = [name.rstrip("/") for name in sendable[:SHOWN]]
    options = option("--include", repr(names))
    if options == "--include":
        options = " ".join(f"--include {shlex.quote(name)}" for name in names)
    return f"if all who get the code may read it, add {options}; otherwise {otherwise}"
