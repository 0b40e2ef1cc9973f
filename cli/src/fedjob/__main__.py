"""The command line. Commands are declared here and implemented in the other modules."""

import os
import re
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import wraps
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar, cast

import click
from typing_extensions import override

from fedjob import EXIT_INTERRUPTED, CommandError, answer, answers_in_json

if TYPE_CHECKING:
    from fedjob.kubectl import Kubectl
    from fedjob_protocol.forkserver import ForkServer

PLUGIN = "kubectl fedjob"
LOCAL = frozenset({"run", "try", "partition", "survey", "data", "lab", "server"})
"""Commands that do not use a cluster."""
INSECURE_VARIABLE = "FEDJOB_INSECURE"
"""As in `fedjob_protocol.process`, whose import would slow down `fedjob --help`."""

PORT = click.IntRange(1, 65535)
FILE = click.Path(dir_okay=False, path_type=Path)
FOLDER = click.Path(file_okay=False, path_type=Path)
EXISTING_FOLDER = click.Path(exists=True, file_okay=False, path_type=Path)


def _select_output(context: click.Context, _parameter: click.Parameter, value: str) -> None:
    if value == "json":
        context.with_resource(answers_in_json())


OUTPUT = click.Option(
    ["-o", "--output"],
    type=click.Choice(["text", "json"]),
    default="text",
    expose_value=False,
    callback=_select_output,
    help="Output format.",
)
MANIFEST = click.argument("file", metavar="FILE", type=click.Path(path_type=Path))
OVERRIDES = click.option(
    "--set", "overrides", multiple=True, metavar="PATH=VALUE", help="Override a field, such as spec.rounds=3."
)
TENSORBOARD = click.option(
    "--tensorboard",
    "events",
    type=FOLDER,
    metavar="LOGDIR",
    help="Also write the metrics as TensorBoard event files. Requires tensorboardX.",
)
MLFLOW = click.option(
    "--mlflow",
    metavar="URI",
    help="Also record settings, metrics and the best model on an MLflow tracking server. Requires mlflow.",
)
SUBSTITUTE = click.option(
    "--replace-aggregation",
    "substitute",
    is_flag=True,
    help="Use the nearest strategy of fedjob instead of a Flower app's own. The model may differ from Flower's.",
)
TARGET = click.argument("target", metavar="TARGET")
CHECKPOINT = click.option(
    "--checkpoint",
    "which",
    default="final",
    metavar="best|final|N",
    help="Model to use: the best, the newest, or that of round N.",
)


Function = TypeVar("Function", bound=Callable[..., None])


def _pass_on(_context: click.Context, parameter: click.Parameter, value: Path | bool | None) -> None:
    """Set the environment variable of an option, from which the programs that the command starts read it."""
    if value is not None and isinstance(parameter.envvar, str):
        os.environ[parameter.envvar] = str(int(value) if isinstance(value, bool) else value.resolve())


def security_options(function: Function) -> Function:
    """Add the options for connections between clients and server."""
    file = click.Path(exists=True, dir_okay=False, path_type=Path)
    common: dict[str, Any] = {"show_envvar": True, "expose_value": False, "callback": _pass_on}
    certificate = "PEM file with the certificate. Clients then connect with TLS. Reloaded on change."
    key = "PEM file with the key of --tls-cert.  [default: read from --tls-cert]"
    insecure = "Allow connections from other machines, although clients need no token to register."
    function = click.option("--insecure", is_flag=True, envvar=INSECURE_VARIABLE, help=insecure, **common)(function)
    function = click.option("--tls-key", type=file, envvar="FEDJOB_TLS_KEY", help=key, **common)(function)
    return click.option("--tls-cert", type=file, envvar="FEDJOB_TLS_CERT", help=certificate, **common)(function)


def folder_option(text: str, envvar: str | None = None) -> Callable[[Function], Function]:
    """Return the option ``--dir`` with a help text, and the environment variable that sets it."""
    return click.option("--dir", "folder", type=FOLDER, envvar=envvar, help=text)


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
        given = list(args)
        try:
            return super().parse_args(ctx, args)
        except click.NoSuchOption as error:
            from fedjob_operator.api.problems import nearest_field
            from fedjob_operator.api.spec import FederatedJobSpec

            name = error.option_name.lstrip("-")
            if re.fullmatch(r"(?:n|num)?-?clients", name, re.IGNORECASE):
                field: str | None = "spec.clientGroups[0].replicas"
            else:
                field = nearest_field(name, FederatedJobSpec, "spec")
            if field is None or all(parameter.name != "overrides" for parameter in self.params):
                raise
            _, _, after = " ".join(given).partition(error.option_name)
            value = re.match(r"[ =]([^\s-]\S*)", after)
            raise click.UsageError(
                f"No such option: {error.option_name}. To set this field of the manifest, use "
                f"--set {field}={value[1] if value else 'VALUE'}",
                ctx,
            ) from None

    @override
    def invoke(self, ctx: click.Context) -> Any:
        """Run the command; Ctrl-C ends it with the usual exit code."""
        try:
            return super().invoke(ctx)
        except KeyboardInterrupt:
            sys.exit(EXIT_INTERRUPTED)


class Commands(click.Group):
    """A group of commands."""

    command_class = Command
    group_class = type

    @override
    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the names of the commands; for ``kubectl fedjob``, of those that concern a cluster."""
        names = super().list_commands(ctx)
        return names if ctx.find_root().info_name != PLUGIN else [name for name in names if name not in LOCAL]


def _located(*, is_needed: bool) -> Callable[[Function], Function]:
    """Add the options that select a cluster, and pass a `Kubectl` to the command, or ``None`` for a local run.

    A target is a local run if there is such a folder, otherwise a job on a cluster.
    """

    def decorate(command: Function) -> Function:
        @click.option("-n", "--namespace", help="Namespace of the job on a cluster.  [default: from the context]")
        @click.option("--context", help="Context of the kubeconfig.  [default: the current one]")
        @wraps(command)
        def located(*, namespace: str | None, context: str | None, **given: Any) -> None:
            from fedjob.kubectl import Kubectl

            is_plugin = click.get_current_context().find_root().info_name == PLUGIN
            is_cluster = is_needed or is_plugin or namespace is not None or context is not None
            target = next(iter(given.get("targets", ())), given.get("target"))
            if is_cluster or target is None or "/" in target or Path(target).exists():
                command(**given, kubectl=Kubectl(namespace=namespace, context=context) if is_cluster else None)
                return
            try:
                command(**given, kubectl=Kubectl())
            except CommandError as failure:
                hint = f" (there is runs/{target})" if Path("runs", target).exists() else ""
                message = f"there is no folder {target}{hint}, so it is treated as a job on a cluster: {failure}"
                raise CommandError(message, exit_code=failure.exit_code) from failure

        return cast("Function", located)

    return decorate


CLUSTER = _located(is_needed=True)
ON_CLUSTER = _located(is_needed=False)


def count(_context: click.Context, _parameter: click.Parameter, value: str | None) -> int | str | None:
    """Parse a number of clients, or a percentage of them."""
    if value is None:
        return None
    if re.fullmatch(r"[1-9][0-9]{0,4}|([1-9][0-9]?|100)%", value) is None:
        raise click.BadParameter(f"{value!r} is neither a number of clients nor a percentage such as 50%")
    return value if value.endswith("%") else int(value)


def address(_context: click.Context, _parameter: click.Parameter, value: str | None) -> tuple[str, int] | None:
    """Parse HOST:PORT."""
    if value is None:
        return None
    host, _, port = value.rpartition(":")
    if not host or not port.isascii() or not port.isdigit() or int(port) > 65535:
        raise click.BadParameter(f"{value!r} is not HOST:PORT, such as 127.0.0.1:9000")
    return host.strip("[]"), int(port)


@contextmanager
def _programs() -> Iterator["ForkServer"]:
    """Prepare the start of programs while this one imports its own modules: both take a second."""
    from fedjob_protocol.forkserver import ForkServer

    forks = ForkServer(os.environ)
    if sys.platform == "linux":
        forks.prepare()
    try:
        yield forks
    finally:
        forks.close()


@click.group(cls=Commands, context_settings={"help_option_names": ["-h", "--help"], "show_default": True})
@click.version_option(package_name="fedjob", prog_name="fedjob")
def cli() -> None:
    """Run federated learning jobs on this machine or on Kubernetes."""


@cli.command("run")
@MANIFEST
@OVERRIDES
@folder_option("Folder of the run.  [default: runs/NAME, runs/NAME-2, …]")
@click.option("--resume", is_flag=True, help="Resume the run in --dir, or the newest run of this job.")
@click.option(
    "--listen",
    metavar="HOST:PORT",
    callback=address,
    help="Address of the aggregator, for clients that register themselves.  [default: a free port of 127.0.0.1]",
)
@click.option(
    "--run-config", multiple=True, metavar="KEY=VALUE ...", help="Override settings of a Flower app, as in flwr run."
)
@SUBSTITUTE
@click.option("--open", "opens_page", is_flag=True, help="Open the page of the run in your browser.")
@security_options
@TENSORBOARD
@MLFLOW
def run_command(**options: Any) -> None:
    """Run the job in FILE on this machine. FILE is a manifest or the folder of a Flower app.

    Exit codes: 0 Complete, 1 Failed, 2 wrong manifest or usage (nothing was started), 130 interrupted (can be resumed).
    """
    with _programs() as forks:
        from fedjob._cli.flower import run_app
        from fedjob.run import RunOptions, run

        sys.exit((run_app if options["file"].is_dir() else run)(RunOptions(**options), forks))


@cli.command("validate")
@MANIFEST
@OVERRIDES
def validate_command(file: Path, overrides: tuple[str, ...]) -> None:
    """Check the manifest in FILE and import its trainers.

    Exit codes: 0 valid, 2 invalid, with one line for each problem.
    """
    from fedjob.run import validate

    validate(file, overrides)


@cli.command("try")
@MANIFEST
@OVERRIDES
@click.option("--client", "index", default=0, type=click.IntRange(0), help="Index of the client.")
def try_command(file: Path, overrides: tuple[str, ...], index: int) -> None:
    """Run the trainer of one client for one epoch, in this terminal.

    Creates the initial model, trains it on a few examples (with your own `fit`, on all) and evaluates it. Tracebacks
    are complete, and breakpoint() works.
    """
    from fedjob.run import try_client

    try_client(file, overrides, index=index)


@cli.command("partition")
@MANIFEST
@OVERRIDES
@click.option("--plot", type=FILE, metavar="FILE.png", help="Also draw a bar chart. Requires matplotlib.")
def partition_command(file: Path, overrides: tuple[str, ...], plot: Path | None) -> None:
    """Show how many examples of each class every client has."""
    from fedjob.partition import show_partition

    show_partition(file, overrides, plot=plot)


@cli.command("survey")
@MANIFEST
@OVERRIDES
def survey_command(file: Path, overrides: tuple[str, ...]) -> None:
    """Compare the tables of the job in FILE, without training.

    Exit codes: 0 they can be used, 1 the job would fail, 2 wrong manifest.
    """
    from fedjob._cli.study import show_survey

    sys.exit(show_survey(file, overrides))


@cli.group("data")
def data_group() -> None:
    """Download data sets."""


@data_group.command("fetch")
@click.argument("name", type=click.Choice(["cifar10", "mnist"]))
@folder_option("Folder for the files.  [default: the one that jobs without data.path use]")
@click.option("--from", "base", metavar="URL", help="URL of a mirror. The digests are verified as well.")
def data_fetch_command(name: str, folder: Path | None, base: str | None) -> None:
    """Download a data set and verify its digests."""
    from fedjob.run import fetch_data

    answer({"name": name, "folder": str(fetch_data(name, folder, base=base))})


@cli.command("init")
@click.argument("file", metavar="[FILE]", required=False, type=FILE)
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
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="Table of one site: CSV, xlsx or parquet. Can be repeated.",
)
@click.option("--label", metavar="COLUMN", help="Column to predict; in files without a header, its number from 0.")
@click.option("--time", metavar="COLUMN", help="Instead of --label: time until the event, or the end of follow-up.")
@click.option("--event", metavar="COLUMN", help="With --time: whether the event happened.")
@click.option("--positive", multiple=True, metavar="A,B", help="Labels that count as yes.")
@click.option("--columns", multiple=True, metavar="A,B", help="Names of all columns, for files without a header.")
@click.option("--ignore", multiple=True, metavar="A,B", help="Columns to leave out.")
@click.option("--categorical", multiple=True, metavar="A,B", help="Columns whose numbers are codes.")
@click.option("--model", metavar="NAME", help="Built-in model for the tables.  [default: chosen by the label]")
@click.option("--clients", type=click.IntRange(1, 10_000), help="Divide one table among this many clients.")
@OVERRIDES
def init_command(file: Path | None, flower: Path | None, *, substitute: bool, **study: Any) -> None:
    """Write a commented manifest to FILE (default: job.yaml).

    With --table, read the tables, choose a model for them, and write what was found as comments.
    """
    if substitute and flower is None:
        raise click.UsageError("--replace-aggregation needs --flower")
    overrides = study.pop("overrides") if flower else ()
    if not any(study.values()):
        from fedjob.init import init

        init(file, flower, overrides, substitute=substitute)
    elif flower is None:
        from fedjob._cli.study import init_study

        init_study(file or Path("job.yaml"), **study)
    else:
        raise click.UsageError("--flower cannot be combined with the options for tables")


@cli.command("report")
@TARGET
@click.option("--file", type=FILE, metavar="FILE", help="File to write or replace.  [default: TARGET-report.html]")
@click.option(
    "-o",
    "--output",
    "kind",
    type=click.Choice(["html", "json", "csv"]),
    default="html",
    help="Output format. Without --file, json and csv are printed.",
)
@ON_CLUSTER
def report_command(target: str, kubectl: "Kubectl | None", **options: Any) -> None:
    """Write the report of a complete job: Table 1, coefficients, metrics and methods."""
    from fedjob._cli.study import write_report

    write_report(target, kubectl, **options)


@cli.command("rounds")
@TARGET
@TENSORBOARD
@MLFLOW
@ON_CLUSTER
def rounds_command(target: str, events: Path | None, mlflow: str | None, kubectl: "Kubectl | None") -> None:
    """Show the committed rounds of a job. TARGET is the folder of a run or the name of a job on a cluster."""
    from fedjob.kubectl import opened
    from fedjob.show import show_rounds
    from fedjob.tracking import trackers_of

    with opened(target, kubectl) as source:
        job = source.load()
        records = source.rounds(job)
    for tracker in trackers_of(job, Path(target).name, events, mlflow):
        tracker.add(records[1:])
        tracker.finish(job, None)
    show_rounds(records)


@cli.group("model")
def model_group() -> None:
    """Inspect and download models."""


@model_group.command("show")
@TARGET
@ON_CLUSTER
def model_show_command(target: str, kubectl: "Kubectl | None") -> None:
    """Show round, digest and tensors of the newest model of a run or job."""
    from fedjob.kubectl import opened
    from fedjob.models import show_model

    with opened(target, kubectl) as source:
        show_model(source)


@model_group.command("pull")
@TARGET
@CHECKPOINT
@click.option(
    "--format",
    "kind",
    type=click.Choice(["safetensors", "npz", "pt"]),
    default="safetensors",
    help="File format. pt requires PyTorch.",
)
@click.option("--file", type=FILE, metavar="FILE", help="File to write.  [default: JOB-round-N.FORMAT]")
@click.option("--force", is_flag=True, help="Replace an existing file.")
@ON_CLUSTER
def model_pull_command(target: str, kubectl: "Kubectl | None", **options: Any) -> None:
    """Download a model of a run or job, and write a model card to FILE.json.

    The card has the job, seed, rounds, metrics, tensors, and the chain of digests that leads to the model.
    """
    from fedjob.kubectl import opened
    from fedjob.models import pull

    with opened(target, kubectl) as source:
        pull(source, **options)


@cli.command("predict")
@TARGET
@click.option(
    "--inputs", type=FILE, metavar="FILE", help="JSON with a list (- for standard input), npz with array x, or a table."
)
@click.option(
    "--image",
    "images",
    multiple=True,
    type=FILE,
    metavar="FILE",
    help="PNG or JPEG, resized for the model. Can be repeated.",
)
@click.option(
    "--image-size",
    metavar="HxW[xC]",
    help="Input size of the model, such as 28x28 or 32x32x3.  [default: that of the job's data set]",
)
@click.option(
    "--invert", "is_inverted", is_flag=True, help="Invert the images. This is detected for handwritten digits."
)
@click.option(
    "--samples",
    default=8,
    type=click.IntRange(1, 1000),
    help="Without --inputs and --image: number of held-out examples of the run to predict.",
)
@click.option(
    "--trainer-path", type=EXISTING_FOLDER, metavar="DIR", help="Folder of your trainer, whose code is executed."
)
@CHECKPOINT
@ON_CLUSTER
def predict_command(
    target: str, which: str, kubectl: "Kubectl | None", trainer_path: Path | None, **options: Any
) -> None:
    """Predict with a model of a run, or of a job that serves it."""
    from fedjob.predict import Inputs, predict, predict_on_cluster

    inputs = Inputs(**options)
    if kubectl is not None:
        predict_on_cluster(kubectl, target, inputs)
    else:
        predict(Path(target), inputs, which=which, trainer_path=trainer_path)


@cli.command("submit")
@MANIFEST
@OVERRIDES
@click.option("--watch", "watch_it", is_flag=True, help="Show the progress until the job is finished.")
@CLUSTER
def submit_command(file: Path, overrides: tuple[str, ...], watch_it: bool, kubectl: "Kubectl") -> None:
    """Create the job in FILE on a cluster. Exit code 2: wrong manifest, nothing was created."""
    from fedjob.cluster import submit

    sys.exit(submit(kubectl, file, overrides, watch_it=watch_it))


@cli.command("list")
@click.option("-A", "--all-namespaces", "everywhere", is_flag=True, help="List the jobs of all namespaces.")
@ON_CLUSTER
def list_command(everywhere: bool, kubectl: "Kubectl | None") -> None:
    """List local runs. With -n or -A, or if there are none: list the jobs on a cluster."""
    from fedjob.folder import all_runs
    from fedjob.kubectl import RESOURCE, Kubectl
    from fedjob.show import show_runs

    if kubectl is None and not everywhere and (runs := all_runs()):
        show_runs(runs)
        return
    try:
        (kubectl or Kubectl()).show("get", RESOURCE, *(["--all-namespaces"] if everywhere else []), "--output=wide")
    except CommandError as failure:
        if kubectl is None and not everywhere:
            raise CommandError(f"there are no runs in runs/, and {failure}", exit_code=failure.exit_code) from failure
        raise


@cli.command("watch")
@TARGET
@ON_CLUSTER
def watch_command(target: str, kubectl: "Kubectl | None") -> None:
    """Show the progress of a job until it is finished.

    Exit codes: 0 Complete, 1 Failed, 130 interrupted (the job continues).
    """
    from fedjob.progress import watch

    sys.exit(watch(target, kubectl))


@cli.command("open")
@click.argument("targets", metavar="[TARGET]...", nargs=-1)
@click.option("--browser/--no-browser", "has_browser", default=True, help="Open the page in your browser.")
@ON_CLUSTER
def open_command(targets: tuple[str, ...], has_browser: bool, kubectl: "Kubectl | None") -> None:
    """Show jobs on a page in your browser.

    The page shows state, curves, clients and rounds, and compares several jobs. It is served on this machine only.
    Without TARGET it shows all runs in `runs`, with -n all jobs there.
    """
    from fedjob.page.serve import open_page

    open_page(targets, kubectl, has_browser=has_browser)


@cli.command("describe")
@TARGET
@ON_CLUSTER
def describe_command(target: str, kubectl: "Kubectl | None") -> None:
    """Show what a job does, why it waits or failed, and what to do."""
    from fedjob.describe import describe

    describe(target, kubectl)


@cli.command("verify")
@TARGET
@ON_CLUSTER
def verify_command(target: str, kubectl: "Kubectl | None") -> None:
    """Check that a job has every round exactly once.

    Once it is finished, also check that its models are intact.

    Exit codes: 0 correct, 1 problems were found.
    """
    from fedjob.kubectl import opened
    from fedjob.models import verify

    with opened(target, kubectl) as source:
        verify(source)


@cli.command("doctor")
@CLUSTER
def doctor_command(kubectl: "Kubectl") -> None:
    """Check whether a cluster can run jobs, and say what to fix.

    Checks the resource, the operator, its images, your permissions, storage and GPUs. Exit codes: 0 ready, 1 not ready.
    """
    from fedjob.doctor import examine

    sys.exit(examine(kubectl))


@cli.command("completion", cls=click.Command)
@click.argument("shell", type=click.Choice(["bash", "zsh", "fish"]))
def completion_command(shell: str) -> None:
    """Print a script that completes commands. For bash: source <(fedjob completion bash)."""
    from click.shell_completion import get_completion_class

    kind = get_completion_class(shell)
    if kind is not None:
        click.echo(kind(cli, {}, "fedjob", "_FEDJOB_COMPLETE").source())


@cli.command("logs")
@TARGET
@click.option("--role", type=click.Choice(["client", "aggregator", "evaluator", "server"]), help="Only this role.")
@click.option("--index", type=click.IntRange(0), help="Only the client or aggregator with this index.")
@click.option("-f", "--follow", is_flag=True, help="Stream new lines until the job is finished.")
@click.option("--tail", default=100, type=click.IntRange(-1), help="Lines of each log; -1 for all lines.")
@ON_CLUSTER
def logs_command(target: str, kubectl: "Kubectl | None", follow: bool, tail: int, **programs: Any) -> None:
    """Print the logs of a job's programs.

    On a cluster, also print the tracebacks of failed clients.
    """
    from fedjob.logs import ProgramFilter, show_logs, show_run_logs

    which = ProgramFilter(job=target, **programs)
    if kubectl is None:
        sys.exit(show_run_logs(Path(target), which, follow=follow, tail=tail))
    sys.exit(show_logs(kubectl, which, follow=follow, tail=tail))


@cli.command("stop")
@TARGET
@ON_CLUSTER
def stop_command(target: str, kubectl: "Kubectl | None") -> None:
    """Stop a job and free its resources; its rounds are kept.

    `fedjob run --resume` or, on a cluster, `fedjob resume` continue it.
    """
    from fedjob.cluster import set_suspended
    from fedjob.folder import RunFolder
    from fedjob.page.serve import stop_run

    if kubectl is None:
        stop_run(RunFolder(Path(target)))
    else:
        set_suspended(kubectl, target, is_suspended=True)


@cli.command("delete")
@TARGET
@click.option("--yes", is_flag=True, help="Do not ask.")
@ON_CLUSTER
def delete_command(target: str, yes: bool, kubectl: "Kubectl | None") -> None:
    """Delete a run with its models, or a job on a cluster.

    On a cluster, the volume with the models is kept unless the job says otherwise.
    """
    from fedjob.cluster import delete
    from fedjob.folder import RunFolder

    if kubectl is None:
        folder = RunFolder(Path(target))
        folder.check_deletable()
    if not yes:
        click.confirm(f"Delete {target}{' with its models' if kubectl is None else ''}?", abort=True)
    if kubectl is None:
        folder.delete()
        answer({"deleted": target, "kept": []}, f"deleted {target}")
    else:
        delete(kubectl, target)


@cli.command("resume")
@click.argument("name", metavar="NAME")
@OVERRIDES
@CLUSTER
def resume_command(name: str, overrides: tuple[str, ...], kubectl: "Kubectl") -> None:
    """Resume a suspended job on a cluster, or a failed one.

    A failed job continues from its last committed round in a new job.
    """
    from fedjob.cluster import resume
    from fedjob.folder import RunFolder

    if continuation := RunFolder(Path(name)).continuation():
        raise CommandError(f"{name} is a run on this machine; continue it with: {continuation}", exit_code=2)
    resume(kubectl, name, overrides)


@cli.command("lab")
@click.option("--clients", default=3, type=click.IntRange(1, 50), help="Number of clients.")
@click.option("--client-port", default=8001, type=PORT, help="Port of the first client; the others follow.")
@click.option("--aggregator-port", default=9000, type=PORT, help="Port of the aggregator.")
@click.option(
    "--metrics-port",
    default=9190,
    type=PORT,
    help="Port of the aggregator's metrics for Prometheus; those of the clients follow.",
)
@folder_option("Folder of the aggregator.  [default: a temporary one]")
def lab_command(**options: Any) -> None:
    """Start clients and an aggregator to try with curl. Stop them with Ctrl-C."""
    from fedjob.child import run_lab

    run_lab(**options)


@cli.command("server")
@click.argument("file", metavar="[FILE]", required=False, type=click.Path(path_type=Path))
@OVERRIDES
@click.option(
    "--host",
    envvar="FEDJOB_HOST",
    default="127.0.0.1",
    help="Address to listen on; 0.0.0.0 for all.",
)
@security_options
@click.option(
    "--port",
    envvar="FEDJOB_PORT",
    default=5000,
    type=click.IntRange(0, 65535),
    help="TCP port; 0 picks a free one.",
)
@folder_option("Data directory. An existing one is resumed.  [default: runs/server]", envvar="FEDJOB_DIR")
@click.option("--rounds", type=click.IntRange(1, 10_000), help="Default number of rounds per session.  [default: 3]")
@click.option("--replicas", default=1, type=click.IntRange(1, 5), help="Number of aggregators, for failover.")
@click.option(
    "--start-when-ready",
    "starts_when_ready",
    is_flag=True,
    help="Start the first session without a request, once the clients are registered and the wait is over.",
)
@click.option(
    "--places",
    default=0,
    type=click.IntRange(0, 10_000),
    help="Minimum number of client slots per session. A client keeps an index that is lower.",
)
@click.option(
    "--min-clients",
    default=1,
    type=click.IntRange(1, 10_000),
    help="Minimum number of clients to start a session, and of updates to commit a round.",
)
@click.option(
    "--clients-per-round", callback=count, metavar="N|N%", help="Clients to select in each round.  [default: all]"
)
@click.option(
    "--join-wait-seconds",
    type=click.IntRange(0, 31_536_000),
    help="Time to wait for more clients once --min-clients are registered.  [default: 60]",
)
@click.option(
    "--late-joiners",
    type=click.Choice(["accept", "refuse"], case_sensitive=False),
    help="Accept or refuse clients that register during a session.  [default: accept]",
)
def server_command(**options: Any) -> None:
    """Run a server where clients register, and train on request.

    POST /training, or the button on the page, starts a training session. FILE is a manifest with one client group,
    which describes the clients that register. Without FILE, a small network learns handwritten digits. If the
    environment variable FEDJOB_REGISTRATION_TOKEN is set, clients need this token to register.
    """
    with _programs() as forks:
        from fedjob.server import ServerOptions, run_server

        run_server(ServerOptions(**options), forks)


def main(program: str = "fedjob") -> None:
    """Run the command line."""
    cli(prog_name=program)


def plugin() -> None:
    """Run the command line as ``kubectl fedjob``: targets are jobs on a cluster."""
    main(PLUGIN)


if __name__ == "__main__":
    main()
