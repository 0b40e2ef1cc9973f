"""Group the options in ``fedjob init --help`` by the kind of job, with an example for each."""

from typing import Final, NamedTuple

import click
from typing_extensions import override

from fedjob._cli.commands.root import Command


class Task(NamedTuple):
    """A section of the help."""

    title: str
    example: str
    """The arguments of ``fedjob init``."""
    flags: tuple[str, ...]
    text: str = ""


TASKS: Final = (
    Task(
        "Estimate effects from tables",
        "--formula 'ill ~ arm + age' --table a.csv --table b.csv",
        ("--table", "--formula", "--by", "--subset", "--describe", "--robust", "--time-grid", "--site-estimates"),
        "The study analyses the rows without missing values.",
    ),
    Task(
        "Build a prediction model from tables",
        "--label ill --model trees --table a.csv --table b.csv",
        ("--label", "--time", "--event", "--model", "--ignore", "--group", "--local-baseline"),
    ),
    Task(
        "Say how to read the tables",
        "--formula 'ill ~ stage' --categorical stage --table a.csv",
        ("--positive", "--categorical", "--recode", "--columns", "--encoding"),
    ),
    Task(
        "Federate a training script",
        "--script 'train.py --lr 0.1' --clients 3",
        ("--script", "--clients"),
        "The script is read, but not run. For several processes at each client, write "
        "--script 'torchrun --nproc-per-node 2 train.py'.",
    ),
    Task(
        "Fine-tune a model on images or texts",
        "--images a/ --images b/ --base timm/resnet18.a1_in1k",
        ("--images", "--texts", "--base", "--lora", "--text"),
        "For texts, the job trains a classifier if you give --label, and otherwise a language model.",
    ),
    Task("Convert a Flower app", "--flower my-app/", ("--flower", "--replace-aggregation")),
    Task(
        "Work with the sites of a federation",
        "--federation heart --formula 'ill ~ arm + age'",
        ("--federation", "--project", "--data", "--secure-aggregation", "--namespace", "--context"),
        "No data file is read: the manifest is based on the catalogue of the data that the sites offer.",
    ),
)


class InitCommand(Command):
    """A command whose help has a section for each of `TASKS`."""

    @override
    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the options by task, and then the others."""
        rows = {option.opts[-1]: row for option in self.get_params(ctx) if (row := option.get_help_record(ctx))}
        for task in TASKS:
            with formatter.section(task.title):
                formatter.write(f"  $ fedjob init {task.example}\n")
                if task.text:
                    formatter.write_text(task.text)
                formatter.write_paragraph()
                formatter.write_dl([rows.pop(flag) for flag in task.flags], col_max=22)
        with formatter.section("Other options"):
            formatter.write_dl([*rows.values()])
