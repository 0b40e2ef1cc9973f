"""The group of all commands, and their common behaviour."""

import re
import sys
from typing import Any

import click
from typing_extensions import override

from fedjob._cli.output import EXIT_INTERRUPTED, answers_in_json
from fedjob._cli.terminal import Terminal
from fedjob._observer import observed_by

PLUGIN = "kubectl fedjob"
LOCAL = frozenset({"run", "try", "partition", "survey", "data", "lab", "server"})
"""Commands that do not use a cluster."""
TASKS = (
    ("Start here", ("init", "check", "run", "describe", "report", "predict", "model")),
    ("Work with other sites", ("federation",)),
    ("Use a cluster", ("submit", "doctor")),
    ("Follow a job", ("list", "watch", "logs", "rounds", "open")),
    ("Manage a job", ("stop", "resume", "delete")),
    ("Do a single check", ("validate", "survey", "try", "partition", "verify")),
    ("Other commands", ("data", "completion", "server", "lab")),
)
"""Headings of ``--help``, with their commands in the order of use."""


def select_output(context: click.Context, _parameter: click.Parameter, value: str) -> str:
    """Apply the value of ``--output``, and return it."""
    if value == "json":
        context.with_resource(answers_in_json())
    return value


OUTPUT = click.Option(
    ["-o", "--output"],
    type=click.Choice(["text", "json"]),
    default="text",
    expose_value=False,
    callback=select_output,
    help="Output format.",
)


def _field_like(option: str) -> str | None:
    """Return the field of a manifest that takes the value of an unknown option: ``spec.model.name`` for ``model``."""
    from fedjob_operator._api.problems import model_at, nearest_field
    from fedjob_operator._api.spec import FederatedJobSpec

    if re.fullmatch(r"(?:n|num)?-?clients", option, re.IGNORECASE):
        return "spec.clientGroups[0].replicas"
    field = nearest_field(option, FederatedJobSpec, "spec")
    if field is None:
        return None
    location = field.replace("[0]", "").split(".")[1:]
    if location[-1] in {"model", "data", "strategy", "optimizer", "learningRateSchedule"}:
        return f"{field}.name"
    is_mapping = model_at(FederatedJobSpec, location) is not None
    return None if is_mapping else field


class Command(click.Command):
    """A command with the option ``--output``, which suggests ``--set`` for options that are fields of the manifest."""

    def __init__(self, name: str | None, **settings: Any) -> None:
        super().__init__(name, **settings)
        if not any("--output" in parameter.opts for parameter in self.params):
            self.params.append(OUTPUT)

    @override
    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse the arguments.

        Raises:
            click.UsageError: If they are wrong.
        """
        original_args = list(args)  # parsing consumes the list
        try:
            return super().parse_args(ctx, args)
        except click.NoSuchOption as error:
            field = _field_like(error.option_name.lstrip("-"))
            has_set_option = any(parameter.name == "overrides" for parameter in self.params)
            if field is None or not has_set_option:
                raise
            _, _, after = " ".join(original_args).partition(error.option_name)
            value = re.match(r"[ =]([^\s-]\S*)", after)  # the 3 of `--rounds 3` or `--rounds=3`
            raise click.UsageError(
                f"No such option: {error.option_name}. To set this field of the manifest, use "
                f"--set {field}={value[1] if value else 'VALUE'}",
                ctx,
            ) from None

    @override
    def invoke(self, ctx: click.Context) -> Any:
        """Run the command; Ctrl-C ends it with the usual exit code, and a missing workload with one sentence."""
        try:
            with observed_by(Terminal()):
                return super().invoke(ctx)
        except KeyboardInterrupt:
            sys.exit(EXIT_INTERRUPTED)
        except LookupError as error:
            from fedjob._errors import FedjobError
            from fedjob_protocol._registry.workloads import MissingWorkloadError

            if isinstance(error, MissingWorkloadError):
                raise FedjobError(str(error)) from None
            raise


class Commands(click.Group):
    """A group of commands."""

    command_class = Command
    group_class = type  # tells click to use this class for subgroups too

    @override
    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the names of the commands; for ``kubectl fedjob``, of those that concern a cluster."""
        names = super().list_commands(ctx)
        return names if ctx.find_root().info_name != PLUGIN else [name for name in names if name not in LOCAL]

    @override
    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the commands; those of the root by task."""
        if ctx.parent is not None:
            super().format_commands(ctx, formatter)
            return
        shown = self.list_commands(ctx)
        name_width = max(map(len, shown))
        help_width = formatter.width - 6 - name_width  # click leaves the same 6 columns for spacing
        for task, names in TASKS:
            rows = [
                (name.ljust(name_width), self.commands[name].get_short_help_str(help_width))
                for name in names
                if name in shown
            ]
            with formatter.section(task):
                formatter.write_dl(rows)


@click.group(cls=Commands, context_settings={"help_option_names": ["-h", "--help"], "show_default": True})
@click.version_option(package_name="fedjob", prog_name="fedjob")
def cli() -> None:
    """Run federated learning jobs on this machine or on Kubernetes.

    To begin, write a manifest with `fedjob init`, check it with `fedjob check job.yaml`, and run it with `fedjob run
    job.yaml`. `fedjob COMMAND --help` shows the options of a command. Where a command takes a TARGET, give the folder
    of a local run or the name of a job on a cluster.
    """


@cli.command("completion", cls=click.Command)
@click.argument("shell", type=click.Choice(["bash", "zsh", "fish"]))
def completion_command(shell: str) -> None:
    """Print a script for tab completion in your shell. For bash: source <(fedjob completion bash)."""
    from click.shell_completion import get_completion_class

    kind = get_completion_class(shell)
    if kind is not None:
        click.echo(kind(cli, {}, "fedjob", "_FEDJOB_COMPLETE").source())
