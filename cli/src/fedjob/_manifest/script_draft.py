"""Draft the manifest of a training script, for ``fedjob init --script``.

The draft has no model, data or training settings, since the script has its own. It runs unchanged on a cluster, where
each client gets a volume for the state that the script keeps.
"""

import os
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from fedjob._errors import UsageError
from fedjob._manifest.site_names import valid_name
from fedjob_operator._api.v1alpha1 import API_VERSION, KIND
from fedjob_protocol._policy.script_commands import ScriptCommand, parse_command
from fedjob_protocol._registry.references import SCRIPT_PATTERN

ROUNDS: Final = 10
CLIENTS: Final = 3
_EPOCHS: Final = r"alone|((n|num|max|total)[-_]?)?(train[-_])?epochs"
_STEPS: Final = r"max[-_]steps"


def located_command(text: str, folder: Path) -> ScriptCommand:
    """Return the command in ``--script``, with the script's path from the manifest's folder; raise `UsageError`."""
    is_one_path = text.endswith(".py") and os.path.isfile(text)  # noqa: PTH113 - never raises
    try:
        command = ScriptCommand(text) if is_one_path else parse_command(re.sub(r"^python[\d.]* ", "", text))
    except ValueError as error:
        raise UsageError(f"--script: {error}") from None
    given = Path(command.script)
    if not os.path.isfile(given):  # noqa: PTH113 - never raises
        raise UsageError(f"--script: there is no file {given}; give its path from the current folder")
    file = given.parent.resolve() / given.name
    if not file.is_relative_to(folder):
        remedy = f"write the manifest beside or above it, as in `fedjob init {given.with_name('job.yaml')} --script …`"
        raise UsageError(f"--script: {given} is outside the manifest's folder {folder}; {remedy}")
    script = file.relative_to(folder).as_posix()
    if not re.fullmatch(SCRIPT_PATTERN, script):
        rule = "each part may have ASCII letters, digits and _, and after its first character also - and ."
        raise UsageError(f"--script: rename {script}; {rule}")
    return command._replace(script=script)


def drafted_length(args: Sequence[str], in_code: Mapping[str, int], *, counts_steps: bool) -> dict[str, Any]:
    """Return the fields of the spec for the length that a script's arguments state, or else its code; or none.

    Only a library's trainer, which ``counts_steps``, can end its rounds within an epoch.
    """
    text = " ".join([*(f"{name}={value}" for name, value in in_code.items()), *args])

    def last(names: str) -> int:
        found = re.finditer(rf"(?:^| )[-+]*(?:\w+\.)*(?:{names})[ =](?P<length>\d{{1,9}})(?:\.0)?(?= |$)", text)
        return [0, *(int(match["length"]) for match in found)][-1]

    if counts_steps and (steps := last(_STEPS)):  # it outweighs the epochs
        rounds = min(steps, ROUNDS)
        return {"rounds": rounds, "training": {"localSteps": steps // rounds}}
    epochs = last(_EPOCHS)
    return {"rounds": epochs} if epochs else {}


def script_document(
    command: ScriptCommand, clients: dict[str, Any], length: Mapping[str, Any], *, evaluates: bool
) -> dict[str, Any]:
    """Return the manifest. ``clients`` has the name of its one group, and ``replicas`` or ``external``."""
    name = valid_name(Path(command.script).stem)
    group = {**clients, "trainer": command.script}
    if command.args:
        group["args"] = list(command.args)
    if command.torchrun_processes:
        group["torchrunProcesses"] = command.torchrun_processes
    if command.nodes:
        group["nodes"] = command.nodes
    spec = {
        "rounds": ROUNDS,
        **length,
        "model": {"name": name},
        "clientGroups": [group],
        "evaluation": {"modes": ["Clients"] if evaluates else []},
    }
    return {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": name}, "spec": spec}
