"""Write and read the command by which a site knows a training script.

Arguments can point a script at any file. So a site never allows a script by its name alone: it lists, approves and
audits the *command*, such as ``train.py --lr 0.1`` or ``torchrun --nproc-per-node 2 train.py``. That text is quoted as
for a shell, but no shell runs it.
"""

import re
import shlex
from typing import Final, NamedTuple

from fedjob_protocol._registry.references import SCRIPT_PATTERN, is_script
from fedjob_protocol.config import ClientConfig

_TORCHRUN: Final = re.compile(
    r"\s*torchrun\s+(?:--nnodes(?:=|\s+)(?P<nodes>[1-9][0-9]?)\s+"
    r"|--nproc[-_]per[-_]node(?:=|\s+)(?P<processes>[1-9][0-9]?)\s+"
    r"|--standalone\s+|--(?:rdzv[-_]\w+|master[-_](?:addr|port)|node[-_]rank)(?:=|\s+)\S+\s+)+"
)
"""The options in its last line say where the ranks meet, which the job decides."""


class ScriptCommand(NamedTuple):
    """A script, with all that a job says about its start."""

    script: str
    args: tuple[str, ...] = ()
    torchrun_processes: int | None = None
    nodes: int | None = None

    @property
    def text(self) -> str:
        """The command in its one spelling: two commands are equal if their texts are."""
        nodes = ["--nnodes", str(self.nodes)] if self.nodes else []
        launcher = ["torchrun", *nodes, "--nproc-per-node", str(self.torchrun_processes)]
        return shlex.join([*(launcher if self.torchrun_processes else ()), self.script, *self.args])


def several_nodes(nodes: int | None) -> int | None:
    """Return a group's ``nodes`` in its one spelling, in which a single node is absent."""
    return None if nodes == 1 else nodes


def processes_per_node(stated: int | None, *, nodes: int | None, gpus: int) -> int | None:
    """Return a group's ``torchrunProcesses``. Several nodes always need torchrun, and get a process for each GPU."""
    return stated or (max(gpus, 1) if several_nodes(nodes) else None)


def parse_command(text: str) -> ScriptCommand:
    """Read a command as a person writes it; raise `ValueError` if it is none."""
    launcher = _TORCHRUN.match(text)
    try:
        words = shlex.split(text[launcher.end() :] if launcher else text)
    except ValueError:
        raise ValueError(f"{text!r} ends within a quotation; close it") from None
    if not words or not words[0].endswith(".py"):
        forms = "`train.py ARGUMENTS`, or `torchrun [--nnodes N] --nproc-per-node N train.py ARGUMENTS`"
        is_torchrun = text.split()[:1] == ["torchrun"]
        unknown = [word for word in words if word != "torchrun"] if is_torchrun else []
        problem = f"has {unknown[0]}, which no job can follow" if unknown else "does not begin with a Python file"
        raise ValueError(f"{text!r} {problem}; write {forms}")
    command = ScriptCommand(words[0], tuple(words[1:]))
    if launcher is None:
        return command
    nodes = several_nodes(int(launcher["nodes"] or 1))
    return command._replace(torchrun_processes=int(launcher["processes"] or 1), nodes=nodes)


def trainer_entry(config: ClientConfig) -> str | None:
    """Return a job's own trainer as a site's policy has to list it: ``module:Class``, or a script's command."""
    if config.trainer is None or not is_script(config.trainer):
        return config.trainer
    return ScriptCommand(config.trainer, config.args, config.torchrun_processes, config.nodes).text


def listed_entry(written: str) -> str:
    """Return an entry of a policy's ``trainers`` in the spelling of `trainer_entry`.

    Text that is no command stays as it is, and so allows no script.
    """
    try:
        return parse_command(written).text
    except ValueError:
        return written


def entry_problem(written: str) -> str | None:
    """Return why an entry of ``trainers`` that looks like a script's command matches no job."""
    if not any(map(is_script, written.split())):
        return None
    try:
        script = parse_command(written).script
    except ValueError as error:
        return str(error)
    if re.fullmatch(SCRIPT_PATTERN, script):
        return None
    return f"{script} is not a path as jobs have it; write one such as train.py, and put its folder on PYTHONPATH"
