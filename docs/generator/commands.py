"""The reference page of the command line."""

import io
from collections.abc import Iterator

import click
from cyclopts import App
from rich.console import Console

from fedjob._cli.commands.root import cli
from fedjob_agent._commands.program import main as client
from fedjob_aggregator._command import main as aggregator
from generator.markdown import fence, page, table

WIDTH = 100
"""Width of the help texts."""
PROGRAMS = (
    (
        "[`fedjob`](#fedjob)",
        "Prepares, runs and inspects jobs, on your machine or on Kubernetes.",
        "[Your first study](../start/first-study.md), [Running a job](../training/jobs.md)",
    ),
    (
        "[`fedjob-client`](#fedjob-client)",
        "Takes part in jobs with the data of a site, such as a hospital.",
        "[Joining a federation](../consortium/joining.md), [Joining a single job](../consortium/single-job.md)",
    ),
    (
        "[`fedjob-aggregator`](#fedjob-aggregator)",
        "Combines the clients' updates and stores the models. `fedjob` or the operator usually starts it for you.",
        "[How a round works](../concepts/rounds.md)",
    ),
)


def command_line() -> str:
    """Return the page."""
    texts = {context.command_path: context.command.get_help(context) for context in _walk(cli, "fedjob", None)}
    of_client = [(client, [name]) for name in client if not name.startswith("-")]
    for program, words in ((client, []), *of_client, (aggregator, []), (aggregator, ["hub"])):
        texts[" ".join([*program.name, *words])] = _help(program, words)
    blocks = [block for name, text in texts.items() for block in (f"## {name}", fence("text", text))]
    return page(
        "Command line",
        "This page shows the output of `--help` for every command. The [glossary](../concepts/rounds.md#glossary) "
        "explains the terms.",
        table(("program", "purpose", "guides"), PROGRAMS),
        "In the commands of `fedjob`, `FILE` is usually a [manifest](federatedjob.md), the YAML file that describes a "
        "job. `TARGET` is the folder of a run on this machine, such as `runs/digits`. If there is no such folder, or "
        "if you give `-n` or `--context`, `TARGET` is the name of a job on a Kubernetes cluster.",
        *blocks,
    )


def _walk(command: click.Command, name: str, parent: click.Context | None) -> Iterator[click.Context]:
    """Yield a context for a command and for each of its subcommands."""
    context = click.Context(
        command, parent, info_name=name, terminal_width=WIDTH, max_content_width=WIDTH, **command.context_settings
    )
    yield context
    if isinstance(command, click.Group):
        for below in command.commands.values():
            yield from _walk(below, below.name or "", context)


def _help(program: App, words: list[str]) -> str:
    text = io.StringIO()
    program.help_print(words, console=Console(file=text, width=WIDTH, color_system=None, legacy_windows=False))
    return "\n".join(line.rstrip() for line in text.getvalue().strip().splitlines())
