"""Options that several commands have."""

import re
from collections.abc import Callable
from functools import wraps
from pathlib import Path
from typing import Any, TypeVar, cast

import click
from typing_extensions import override

from fedjob._cli.commands.root import PLUGIN
from fedjob._engine.security import INSECURE_VARIABLE, Security, parse_address
from fedjob._errors import FedjobError, UsageError
from fedjob._local.locations import data_location, local_path, location, without_slash


class PathType(click.Path):
    """A path, or with ``objects`` also the URL of an object. Other URLs are refused before `Path` drops a slash.

    With ``prefixes``, the URL may also be that of a folder.
    """

    def __init__(self, *, objects: bool = False, prefixes: bool = False, **checks: Any) -> None:
        super().__init__(path_type=Path, **checks)
        self._parse = location if objects else local_path
        if objects and checks.get("exists"):
            self._parse = data_location
        self._takes_prefixes = prefixes

    @override
    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        try:
            parsed = self._parse(without_slash(value) if self._takes_prefixes else value)
        except UsageError as error:
            self.fail(error.message, param, ctx)
        is_url = isinstance(parsed, str)
        return parsed if is_url else super().convert(value, param, ctx)


PORT = click.IntRange(1, 65535)
FILE = PathType(dir_okay=False)
FILE_OR_URL = PathType(dir_okay=False, objects=True)
PEM = PathType(exists=True, dir_okay=False)
FOLDER = PathType(file_okay=False)
EXISTING_FOLDER = PathType(exists=True, file_okay=False)
MANIFEST = click.argument("file", metavar="FILE", type=PathType())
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
    help=(
        "Replace the Flower app's strategy by the most similar strategy of fedjob. The model may differ from Flower's."
    ),
)
TARGET = click.argument("target", metavar="TARGET")
CHECKPOINT = click.option(
    "--checkpoint",
    "which",
    metavar="best|final|N",
    help="Model to use: the best, the newest, or the model of round N.  [default: the job's result]",
)

Function = TypeVar("Function", bound=Callable[..., None])


def security_options(command: Function) -> Function:
    """Add the options for connections between clients and server, and pass them on as one `Security`."""
    certificate = "PEM file with the certificate. Clients then connect with TLS. Reloaded on change."
    key = "PEM file with the key of --tls-cert.  [default: read from --tls-cert]"
    openness = "Allow connections from other machines, although clients need no token to register."

    @click.option("--tls-cert", type=PEM, envvar="FEDJOB_TLS_CERT", show_envvar=True, help=certificate)
    @click.option("--tls-key", type=PEM, envvar="FEDJOB_TLS_KEY", show_envvar=True, help=key)
    @click.option("--insecure", is_flag=True, envvar=INSECURE_VARIABLE, show_envvar=True, help=openness)
    @wraps(command)
    def secured(*, tls_cert: Path | None, tls_key: Path | None, insecure: bool, **arguments: Any) -> None:
        command(**arguments, security=Security(tls_cert=tls_cert, tls_key=tls_key, insecure=insecure))

    return cast("Function", secured)


def folder_option(text: str, envvar: str | None = None) -> Callable[[Function], Function]:
    """Return the option ``--dir`` with a help text, and the environment variable that sets it."""
    return click.option("--dir", "folder", type=FOLDER, envvar=envvar, help=text)


def _located(*, is_needed: bool) -> Callable[[Function], Function]:
    """Add the options that select a cluster, and pass a `Cluster` to the command, or ``None`` for a local run.

    A target is a local run if there is such a folder, otherwise a job on a cluster.
    """

    def decorate(command: Function) -> Function:
        @click.option("-n", "--namespace", help="Namespace of the job on a cluster.  [default: from the context]")
        @click.option("--context", help="Context of the kubeconfig.  [default: the current one]")
        @wraps(command)
        def located(*, namespace: str | None, context: str | None, **arguments: Any) -> None:
            is_plugin = click.get_current_context().find_root().info_name == PLUGIN
            targets = arguments.get("targets")
            target = targets[0] if targets else arguments.get("target")
            if target is not None:
                local_path(target)  # refuses a URL
            has_cluster_option = namespace is not None or context is not None
            is_claim = str(target).startswith(("pvc/", "persistentvolumeclaim/")) and not Path(str(target)).exists()
            is_on_cluster = is_needed or is_plugin or has_cluster_option or is_claim
            # No job has a slash in its name.
            if not is_on_cluster and (target is None or "/" in target or Path(target).exists()):
                command(**arguments, cluster=None)
                return
            from fedjob._cluster.client import Cluster

            if is_on_cluster:
                command(**arguments, cluster=Cluster(namespace=namespace, context=context))
                return
            # Only a guess leads to the cluster, so an error has to mention the missing folder too.
            try:
                command(**arguments, cluster=Cluster())
            except FedjobError as failure:
                hint = f" (there is runs/{target})" if Path(f"runs/{target}").exists() else ""
                message = f"there is no folder {target}{hint}, so it is treated as a job on a cluster: {failure}"
                raise FedjobError(message, exit_code=failure.exit_code) from failure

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
    try:
        return parse_address(value)
    except UsageError as error:
        raise click.BadParameter(error.message) from None
