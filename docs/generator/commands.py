"""The reference page of the command line."""

import io
from collections.abc import Iterator

import click
from cyclopts import App
from rich.console import Console

from fedjob._cli.commands.root import cli
from fedjob_aggregator.command import main as aggregator
from fedjob_client.command import main as client
from generator.markdown import fence, page

WIDTH = 100
"""Width of the help texts."""


def command_line() -> str:
    """Return the page."""
    texts = {context.command_path: context.command.get_help(context) for context in _walk(cli, "fedjob", None)}
    of_client = [(client, [name]) for name in client if not name.startswith("-")]
    for program, words in ((client, []), *of_client, (aggregator, []), (aggregator, ["hub"])):
        texts[" ".join([*program.name, *words])] = _help(program, words)
    blocks = [block for name, text in texts.items() for block in (f"## {name}", fence("text", text))]
    return page("Command line", "The output of `--help` for each command.", *blocks)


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
