"""Read from a script's source how it uses fedjob, without running it.

The results serve drafts and advice, which the user sees and can overrule. What a job does never depends on them: the
running script declares that itself.
"""

import ast
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from fedjob._errors import FedjobError, UsageError
from fedjob._local.code import Code
from fedjob._observer import warn
from fedjob_operator._api.resolve import scripts_of
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_protocol._user_code.imports import follow_imports, syntax_tree

_PACKAGE: Final = "fedjob_client.script"
_FRAMEWORKS: Final = frozenset({"transformers", "trl", "lightning", "pytorch_lightning"})
_LENGTHS: Final = ("alone", "num_train_epochs", "max_epochs", "max_steps")
_ADVICE: Final = (
    "Add these lines, with your own names. The script will still run alone.\n"
    "    from fedjob_client import script\n{}\n"
    "Choose each client's data by script.context().index."
)
_LOOP_LINES: Final = """\
    for epoch in script.rounds(model, keep=[optimizer], alone=epochs):  # in place of the loop over the epochs
        ...
        epoch.report(num_examples=len(dataset))  # at the end of the loop's body"""
_TRAINER_LINE: Final = "    script.federate(trainer)  # before trainer.train() or trainer.fit(...)"


@dataclass(frozen=True, slots=True, kw_only=True)
class ScriptUse:
    """The calls in a script, and in the user's modules that it imports."""

    has_rounds: bool
    """It calls ``script.rounds`` or ``script.federate``."""
    lacks_report: bool
    has_context: bool
    evaluates: bool
    """False also if that is known only when it runs."""
    keeps_state: bool
    unkept: tuple[str, ...]
    """The variables that one pass of the loop seems to leave for the next, and that ``keep`` does not name."""
    has_framework: bool
    """It creates a trainer of transformers, TRL or Lightning."""
    lengths: dict[str, int]
    """The lengths of the training that its calls state as plain numbers, by keyword."""

    @property
    def lines_to_add(self) -> str:
        """The instructions for a script without rounds."""
        return _ADVICE.format(_TRAINER_LINE if self.has_framework else _LOOP_LINES)

    @property
    def advice_on_unkept(self) -> str:
        """The sentence about the `unkept` variables."""
        names = ", ".join(f'"{name}"' for name in self.unkept)
        return f"a restart would reset variables that the loop changes; add their names to keep: {names}"


def script_use(code: Code, script: str) -> ScriptUse:
    """Read a script in the user's folder; raise `FedjobError` if it is unreadable or not valid Python."""
    imported = follow_imports(code.read, (), [script])
    for name, error in imported.errors.items():
        raise UsageError(f"{code.folder / name} is not valid Python: {error}")
    nodes = [node for source in imported.sources.values() for node in ast.walk(syntax_tree(source))]
    calls = [node for node in nodes if isinstance(node, ast.Call)]
    loops = _calls_of("rounds", nodes)
    is_federated = bool(_calls_of("federate", nodes))
    libraries = {name.partition(".")[0] for name in imported.libraries}
    creates_trainer = any(ast.unparse(call.func).endswith("Trainer") for call in calls)
    reports = any(isinstance(node, ast.Attribute) and node.attr == "report" for node in nodes)
    return ScriptUse(
        has_rounds=bool(loops) or is_federated,
        lacks_report=bool(loops) and not reports,
        has_context=bool(_calls_of("context", nodes)),
        evaluates=_passes(loops, "evaluate") or (is_federated and _has_validation(calls, nodes)),
        keeps_state=is_federated or any(word.arg in ("keep", None) for call in loops for word in call.keywords),
        unkept=tuple(sorted({name for node in nodes for name in _unkept(node, loops)})),
        has_framework=creates_trainer and bool(libraries & _FRAMEWORKS),
        lengths=_lengths(calls if is_federated else loops),
    )


def warn_of_missing_lines(spec: FederatedJobSpec, code: Code) -> None:
    """Warn of each script that would train to its end without joining a round. A library may make the calls for it."""
    for script in sorted({command.script for command in scripts_of(spec).values()}):
        with suppress(FedjobError, OSError):  # other checks report a file that cannot be used
            if not (code.folder / script).is_file():
                continue
            use = script_use(code, script)
            if not use.has_rounds:
                warn(f"warning: {script} calls neither script.rounds nor script.federate. {use.lines_to_add}")
            elif use.unkept:
                warn(f"warning: {script}: {use.advice_on_unkept}")


def _lengths(calls: list[ast.Call]) -> dict[str, int]:
    words = [word for call in calls for word in call.keywords if word.arg in _LENGTHS]
    stated = {str(word.arg): word.value.value for word in words if isinstance(word.value, ast.Constant)}
    return {name: value for name, value in stated.items() if type(value) is int}


def _unkept(scope: ast.AST, calls: list[ast.Call]) -> Iterator[str]:
    """Yield the variables of a function or module that are set before a loop, and then updated within it."""
    if not isinstance(scope, ast.Module | ast.FunctionDef):
        return
    nodes = list(_in_order(scope))
    for place, loop in enumerate(nodes):
        if not isinstance(loop, ast.For) or not any(part in calls for part in ast.walk(loop.iter)):
            continue
        named = {part.value for part in ast.walk(loop.iter) if isinstance(part, ast.Constant)}
        named |= {part.id for part in ast.walk(loop.iter) if isinstance(part, ast.Name)}
        body = list(_in_order(loop))
        for name in (_assigned(nodes[:place]) & _assigned(body)) - named:
            first_use = next(node for node in body if isinstance(node, ast.Name) and node.id == name)
            if isinstance(first_use.ctx, ast.Load):
                yield name


def _assigned(nodes: list[ast.AST]) -> set[str]:
    return {node.id for node in nodes if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store)}


def _in_order(parent: ast.AST) -> Iterator[ast.AST]:
    """Yield the nodes below one, without inner scopes. An assignment reads its value before it sets its target."""
    children = list(ast.iter_child_nodes(parent))
    if isinstance(parent, ast.AugAssign) and isinstance(parent.target, ast.Name):
        yield ast.Name(parent.target.id, ast.Load())
    for node in reversed(children) if isinstance(parent, ast.Assign) else children:
        is_scope = isinstance(node, ast.FunctionDef | ast.ClassDef | ast.Lambda) or hasattr(node, "generators")
        if not is_scope:
            yield node
            yield from _in_order(node)


def _calls_of(function: str, nodes: list[ast.AST]) -> list[ast.Call]:
    """Return the calls of one of our functions, under whichever name the code has imported it."""
    whole_name = f"{_PACKAGE}.{function}"
    spellings = {whole_name}
    for local, imported in _imported_names(nodes):
        if f"{whole_name}.".startswith(f"{imported}."):
            spellings.add(local + whole_name.removeprefix(imported))
        elif imported == f"{_PACKAGE}.*":
            spellings.add(function)
    return [node for node in nodes if isinstance(node, ast.Call) and ast.unparse(node.func) in spellings]


def _imported_names(nodes: list[ast.AST]) -> Iterator[tuple[str, str]]:
    """Yield each name that an import binds, with what it stands for."""
    for node in nodes:
        if isinstance(node, ast.Import):
            yield from ((alias.asname or alias.name, alias.name) for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield from ((alias.asname or alias.name, f"{node.module}.{alias.name}") for alias in node.names)


def _passes(calls: Iterable[ast.Call], keyword: str) -> bool:
    """Return whether a call has an argument, other than ``None`` or a choice such as ``x if wanted else None``."""
    values = [word.value for call in calls for word in call.keywords if word.arg == keyword]
    return any(not isinstance(value, ast.Constant | ast.IfExp) for value in values)


def _has_validation(calls: list[ast.Call], nodes: list[ast.AST]) -> bool:
    """Return whether a trainer of transformers or of Lightning gets data to validate on."""
    if _passes(calls, "eval_dataset"):
        return True
    methods = {node.name for node in nodes if isinstance(node, ast.FunctionDef)}
    fits = [call for call in calls if ast.unparse(call.func).endswith(".fit")]
    has_two_loaders = any(call.args[2:] for call in fits) or _passes(fits, "val_dataloaders")
    # Classes that only Hydra's settings name were not read. If this guess is wrong, the trial says so.
    may_validate = "validation_step" in methods or "training_step" not in methods
    has_unread_data = _passes(fits, "datamodule") and "train_dataloader" not in methods
    return may_validate and (has_two_loaders or has_unread_data or "val_dataloader" in methods)
