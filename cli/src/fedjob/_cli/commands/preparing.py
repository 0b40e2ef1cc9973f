"""Declare the commands that write and check manifests and data.

The docstrings are the help texts. Each command imports its implementation when it runs, so ``--help`` is fast.
"""

import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from fedjob._cli.commands.init_help import InitCommand
from fedjob._cli.commands.options import (
    EXISTING_FOLDER,
    FILE,
    MANIFEST,
    ON_CLUSTER,
    OVERRIDES,
    SUBSTITUTE,
    PathType,
    folder_option,
)
from fedjob._cli.commands.root import cli
from fedjob._cli.output import answer

if TYPE_CHECKING:
    from fedjob._cluster.client import Cluster

_FINE_TUNING_OPTIONS = ("images", "texts", "base", "lora", "text")
_SCRIPT_OPTIONS = ("script", "clients", "federation", "data", "secure_aggregation", "overrides")


@cli.command("check")
@MANIFEST
@OVERRIDES
@click.option(
    "--client",
    "index",
    type=click.IntRange(0),
    help="Index of the client to try.  [default: the first one that is not external]",
)
@ON_CLUSTER
def check_command(file: Path, overrides: tuple[str, ...], index: int | None, cluster: "Cluster | None") -> None:
    """Check the manifest, data and training of the job in FILE.

    Validates the manifest, and compares the sites' tables, images or texts. If the job trains, one client then runs
    your trainer or script briefly in this terminal, where breakpoint() works. A job for a federation is checked against
    the catalogue of the data that the sites offer. The last lines say what was not checked.

    Files and packages may be missing here if the manifest has settings for a cluster, or if you give -n. The commands
    `validate`, `survey` and `try` each do one of these steps.

    Exit codes: 0 no problem was found, 1 the data or the training failed, 2 wrong manifest or usage.
    """
    from fedjob._cli.check import check

    check(file, overrides, cluster, index)


@cli.command("validate")
@MANIFEST
@OVERRIDES
@ON_CLUSTER
def validate_command(file: Path, overrides: tuple[str, ...], cluster: "Cluster | None") -> None:
    """Check the manifest in FILE and import its trainers. A script is only read, and never run.

    A job for a federation is also checked against the catalogue of the data that the sites offer. Use -n if the
    federation is on a cluster.

    Exit codes: 0 valid, 2 invalid, with one line for each problem.
    """
    from fedjob._cli.validate import validate

    validate(file, overrides, cluster)


@cli.command("try")
@MANIFEST
@OVERRIDES
@click.option("--client", "index", default=0, type=click.IntRange(0), help="Index of the client.")
def try_command(file: Path, overrides: tuple[str, ...], index: int) -> None:
    """Run the trainer of one client for one epoch, in this terminal.

    Creates the initial model, trains it on a few examples (on all examples if you have written your own `fit`) and
    evaluates it. Tracebacks are complete, and breakpoint() works. Finally, two clients are trained in both orders, to
    detect state that would leak between clients that share a process.

    A script trains whole rounds instead, and is started again to check that a restart does not change its result.
    """
    from fedjob._cli.trial import try_client

    try_client(file, overrides, index=index)


@cli.command("partition")
@MANIFEST
@OVERRIDES
@click.option("--plot", type=FILE, metavar="FILE.png", help="Also draw a bar chart. Requires matplotlib.")
def partition_command(file: Path, overrides: tuple[str, ...], plot: Path | None) -> None:
    """Show how many examples of each class every client has."""
    from fedjob._cli.partition import show_partition

    show_partition(file, overrides, plot=plot)


@cli.command("survey")
@MANIFEST
@OVERRIDES
def survey_command(file: Path, overrides: tuple[str, ...]) -> None:
    """Compare the sites' data of the job in FILE, without training.

    Exit codes: 0 the data can be used, 1 the job would fail, 2 wrong manifest.
    """
    from fedjob._cli.survey import show_survey

    sys.exit(show_survey(file, overrides))


@cli.group("data")
def data_group() -> None:
    """Download datasets."""


@data_group.command("fetch")
@click.argument("name", type=click.Choice(["cifar10", "mnist"]))
@folder_option("Folder for the files.  [default: the folder in which jobs look if data.path is not set]")
@click.option("--from", "base", metavar="URL", help="URL of a mirror. The digests are verified as well.")
def data_fetch_command(name: str, folder: Path | None, base: str | None) -> None:
    """Download a dataset and verify its digests."""
    from fedjob._local.downloads import fetch_data

    answer({"name": name, "folder": str(fetch_data(name, folder, base=base))})


@cli.command("init", cls=InitCommand, context_settings={"allow_extra_args": True})
@click.argument("file", metavar="[FILE]", required=False, type=FILE)
@click.option(
    "--script",
    metavar="'FILE.py [ARGS]'",
    help="Write a manifest for this training script. Quote it together with any arguments.",
)
@click.option(
    "--flower",
    type=EXISTING_FOLDER,
    metavar="DIR",
    help="Write a manifest and a Dockerfile for the Flower app in DIR.  [default FILE: DIR/job.yaml]",
)
@SUBSTITUTE
@click.option(
    "--table",
    "tables",
    multiple=True,
    type=PathType(exists=True, objects=True),
    help="Table of one site: a file, a parquet folder or an object URL. Can be repeated.",
)
@click.option(
    "--images",
    multiple=True,
    type=PathType(exists=True, objects=True, prefixes=True),
    help="Images of one site: a folder with a folder for each class, or a table of files. Can be repeated.",
)
@click.option(
    "--texts",
    multiple=True,
    type=PathType(exists=True, objects=True),
    help="Texts of one site: JSONL or a table. Can be repeated.",
)
@click.option("--base", metavar="NAME[@REVISION]|DIR", help="Pretrained model to fine-tune on images or texts.")
@click.option(
    "--lora",
    is_flag=True,
    default=None,
    help="Train small LoRA adapters instead of all weights of the pretrained model.",
)
@click.option("--text", metavar="COLUMN", help="With --texts: column of the texts.  [default: found by its name]")
@click.option(
    "--group",
    metavar="COLUMN",
    help=(
        "Column that identifies a group of examples, such as a patient. A group is never split between training "
        "and held-out data.  [default for tables: found by its name]"
    ),
)
@click.option("--federation", metavar="NAME", help="Instead of --table: use the catalogue of this federation.")
@click.option("--project", metavar="NAME", help="With --federation: write a job of this project.")
@click.option(
    "--data",
    metavar="NAME",
    help=(
        "With --federation: the dataset of the sites.  [default: the dataset that the sites offer, if there is "
        "only one]"
    ),
)
@click.option("--formula", metavar="FORMULA", help="Model to estimate, as in R: 'outcome ~ arm + age + strata(.site)'.")
@click.option(
    "--by", metavar="COLUMN", help="Column that defines the groups to compare in Table 1 and in the survival curves."
)
@click.option("--subset", metavar="CONDITION", help="Rows to analyse, such as 'age >= 18'.")
@click.option(
    "--describe", multiple=True, metavar="A,B", help="Further columns for Table 1, which describes the analysed rows."
)
@click.option("--robust", is_flag=True, default=None, help="Use robust standard errors (HC0).")
@click.option("--time-grid", type=float, metavar="STEP", help="Round survival times up to multiples of STEP.")
@click.option(
    "--site-estimates/--no-site-estimates",
    default=None,
    help=(
        "Also estimate the effect of --by at each site.  [default: on if --by is a main effect and secure "
        "aggregation is off]"
    ),
)
@click.option("--label", metavar="COLUMN", help="Column to predict; in files without a header, its number from 0.")
@click.option(
    "--time",
    metavar="COLUMN",
    help="Instead of --label: column with the time until the event, or the end of follow-up.",
)
@click.option("--event", metavar="COLUMN", help="With --time: column that says whether the event happened.")
@click.option("--positive", multiple=True, metavar="A,B", help="Values of the outcome that count as the event.")
@click.option("--columns", multiple=True, metavar="A,B", help="Names of all columns, for files without a header.")
@click.option(
    "--encoding",
    multiple=True,
    metavar="[SITE:]NAME",
    help="Encoding of text files that are not in UTF-8, such as cp1252 or south:cp1250. Can be repeated.",
)
@click.option("--ignore", multiple=True, metavar="A,B", help="Columns to leave out.")
@click.option("--categorical", multiple=True, metavar="A,B", help="Numeric columns to treat as categories.")
@click.option(
    "--recode",
    multiple=True,
    metavar="[SITE:]COLUMN=RULES",
    help="Rules for a column, such as 'south:crp={from: CRP_mgdl, factor: 10}'. Can be repeated.",
)
@click.option("--model", metavar="NAME", help="Model, such as trees or poisson.  [default: chosen by the outcome]")
@click.option(
    "--secure-aggregation/--no-secure-aggregation",
    default=None,
    help="Use secure aggregation, which reveals only totals.  [default: on in a federation of three or more sites]",
)
@click.option(
    "--local-baseline",
    is_flag=True,
    default=None,
    help="Let each site also train alone, so that the report shows whether federating helps.",
)
@click.option(
    "--clients",
    type=click.IntRange(1, 10_000),
    help="Divide the data of one site among this many clients. With --script: number of clients, by default 3.",
)
@click.option("--force", is_flag=True, help="Replace FILE if it is a manifest.")
@OVERRIDES
@ON_CLUSTER
def init_command(
    file: Path | None, flower: Path | None, cluster: "Cluster | None", *, substitute: bool, force: bool, **options: Any
) -> None:
    """Write a commented manifest to FILE (default: job.yaml).

    Reads the data that you name, chooses a model for them, and writes what was found as comments. Without options, the
    manifest trains on built-in data. Options of several sections can be combined, such as --formula and --model.
    """
    if options["script"] is not None:
        _check_script_options(file, {**options, "flower": flower})
    if extra := click.get_current_context().args:
        paths = next((f"--{name} before each path" for name in ("images", "texts") if options[name]), None)
        advice = paths or "--table before each table, and quote a formula"
        raise click.UsageError(f"unexpected argument {extra[0]!r}; put {advice}")
    if substitute and flower is None:
        raise click.UsageError("--replace-aggregation needs --flower")
    names_cluster = cluster is not None and bool(cluster.namespace or cluster.context)
    if options["federation"] is None and (options["data"] or names_cluster):
        raise click.UsageError("--data, --namespace and --context need --federation; name a file with --table")
    overrides = options.pop("overrides") if flower else ()
    if flower and options["local_baseline"]:
        raise click.UsageError("--local-baseline does not work with a Flower app; omit it")
    used = {name for name, value in options.items() if value not in (None, ())}
    if "project" in used:
        _check_project_options(used)
    describes_data = bool(used - {"local_baseline"})
    if "script" in used:
        from fedjob._cli.init_script import init_script

        init_script(file or Path("job.yaml"), options, cluster, force=force)
    elif not describes_data:
        from fedjob._cli.init import init

        local_baseline = bool(options["local_baseline"])
        init(file, flower, overrides, substitute=substitute, local_baseline=local_baseline, force=force)
    elif flower is None:
        from fedjob._tables import table_commands

        fine_tunes = bool(used.intersection(_FINE_TUNING_OPTIONS))
        table_commands().init(file or Path("job.yaml"), options, cluster, fine_tunes=fine_tunes, force=force)
    else:
        raise click.UsageError("--flower cannot be combined with the options for tables, images and texts")


def _check_project_options(used: set[str]) -> None:
    if "federation" not in used:
        raise click.UsageError("--project needs --federation")
    for name in ("data", "secure_aggregation", *_FINE_TUNING_OPTIONS):
        if name in used:
            flag = f"--{name.replace('_', '-')}"
            raise click.UsageError(f"{flag} is not for a project, which sets its table and its protection; omit it")


def _check_script_options(file: Path | None, options: dict[str, Any]) -> None:
    context = click.get_current_context()
    is_manifest = file is None or file.suffix.lower() in (".yaml", ".yml", ".json")
    if context.args or not is_manifest or str(file).startswith("-"):
        stray = " ".join([str(file), *context.args])
        raise click.UsageError(f"{stray!r} is not a manifest's name; quote arguments as in --script 'train.py --lr 1'")
    for parameter in context.command.params:
        if parameter.name not in _SCRIPT_OPTIONS and options.get(parameter.name or "") not in (None, ()):
            raise click.UsageError(
                f"{parameter.opts[0]} is not for a script, which has its own model and data; omit it"
            )
