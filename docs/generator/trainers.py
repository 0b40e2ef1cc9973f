"""The reference page of the classes that custom trainers use, with their public members."""

import ast
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Final

import fedjob_client
import fedjob_protocol
from generator.markdown import fence, page

FOLDERS: Final = [Path(package.__path__[0]).parent for package in (fedjob_client, fedjob_protocol)]
CLASSES: Final[Mapping[str, Sequence[str]]] = {
    "fedjob_client.torch": ("TorchTrainer",),
    "fedjob_client.sklearn": ("SklearnTrainer",),
    "fedjob_client.trainer": ("Trainer", "ClientContext", "TrainConfig", "EvalConfig", "Update"),
    "fedjob_protocol.config": ("DataOverride", "DataSpec", "DataConfig", "PartitionConfig"),
    "fedjob_protocol.training": ("TrainingConfig", "TrainingSettings", "Optimizer"),
    "fedjob_client.data.dataset": ("Dataset", "Split"),
}
"""By module; the modules are read, not imported, since they need the libraries that they adapt."""
SCRIPT_FILES: Final = {
    "rounds": "_rounds.py",
    "Round": "_round.py",
    "federate": "_frameworks/federate.py",
    "context": "_context.py",
    "ScriptContext": "_context.py",
}
"""The public names of ``fedjob_client.script``, each with its file."""
INTERNAL: Final[Mapping[str, Sequence[str]]] = {
    "TorchTrainer": (
        *("BOOKKEEPING", "train_with", "module_in_evaluation"),
        *("tensor_fates", "describe_tensors", "convert_state_dict"),
    ),
    "ClientContext": ("column_order", "shared_data", "process_checks", "known_clients"),
    "Dataset": ("loaded", "loaded_test"),
    "Split": ("heading", "users_of"),
}
"""Members without an underscore that only fedjob's own modules use."""


def trainers() -> str:
    """Return the page of all these classes."""
    blocks = []
    for module, names in CLASSES.items():
        paths = [folder / f"{module.replace('.', '/')}{end}" for folder in FOLDERS for end in (".py", "/_trainer.py")]
        text = next(path for path in paths if path.exists()).read_text(encoding="utf-8")
        classes = {node.name: node for node in ast.parse(text).body if isinstance(node, ast.ClassDef)}
        for name in names:
            lines = [line.split("  # noqa")[0] for line in text.splitlines()]
            shown = "\n".join(outline(classes[name], lines))
            blocks += [f"## {name}", f"In `{module}`:", fence("python", shown)]
    return page(
        "Trainers",
        "A trainer is the code that creates, trains and evaluates the model in a client. This page lists the classes "
        "that you use to write your own trainer. Subclass [`TorchTrainer`](#torchtrainer) for "
        "[PyTorch](../training/pytorch.md) or [`SklearnTrainer`](#sklearntrainer) for "
        "[scikit-learn](../training/frameworks.md). For any other library, implement [`Trainer`](#trainer), as [the "
        "guide to the trainer interface](../training/trainer.md) shows. The remaining classes are the arguments and "
        "results of a trainer's methods.",
        "In the signatures, `Params` is a dictionary from tensor names to NumPy arrays of float32 or float64, and "
        "`Metrics` is a dictionary from names to numbers. A *worker*, or *host* in the code, is a process that [runs "
        "many clients in turn](../training/simulation.md), and *held-out* examples are used only for evaluation. The "
        "[glossary](../concepts/rounds.md#glossary) explains the other terms.",
        *blocks,
        "## Scripts",
        "A [training script](../training/scripts.md) uses these names of `fedjob_client.script`:",
        *(fence("python", _script_outline(name)) for name in SCRIPT_FILES),
    )


def _script_outline(name: str) -> str:
    text = Path(fedjob_client.__path__[0], "script", SCRIPT_FILES[name]).read_text(encoding="utf-8")
    lines = [line.split("  # noqa")[0] for line in text.splitlines()]
    definitions = (node for node in ast.parse(text).body if isinstance(node, ast.ClassDef | ast.FunctionDef))
    definition = next(node for node in definitions if node.name == name)
    if isinstance(definition, ast.ClassDef):
        return "\n".join(outline(definition, lines))
    return "\n".join(lines[definition.lineno - 1 : definition.body[0].end_lineno])


def outline(definition: ast.ClassDef, lines: Sequence[str]) -> Iterator[str]:
    """Yield the lines of a class without private or internal members and without bodies of functions."""
    yield from lines[definition.lineno - 1 : definition.body[0].end_lineno]
    is_shown, internal = False, INTERNAL.get(definition.name, ())

    def is_public(name: str) -> bool:
        return not name.startswith("_") and name not in internal

    for node in definition.body[1:]:
        begin, end = node.lineno, node.end_lineno
        if isinstance(node, ast.FunctionDef):
            is_shown = is_public(node.name)
            begin = min([begin, *(decorator.lineno for decorator in node.decorator_list)])
            end = node.body[0].end_lineno
        elif isinstance(node, ast.AnnAssign):
            is_shown = isinstance(node.target, ast.Name) and is_public(node.target.id)
        elif isinstance(node, ast.Assign):
            is_shown = is_public(ast.unparse(node.targets[0]))
        if is_shown:  # a text below an attribute is shown with it
            yield from ["", *lines[begin - 1 : end]] if not isinstance(node, ast.Expr) else lines[begin - 1 : end]
