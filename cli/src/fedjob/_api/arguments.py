"""The keyword arguments that several functions of the Python API share.

`RunArguments` become a `Plan`, the options of a run on this machine. `ClusterArguments` become a `Cluster`, the
connection to one namespace. Python does not check the names of such arguments, so these functions do.
"""

import os
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, TypeAlias, TypedDict

from fedjob._cluster.client import Cluster
from fedjob._engine.plan import Plan
from fedjob._engine.security import Security, parse_address
from fedjob._errors import UsageError
from fedjob._local.code import Code
from fedjob._local.folder import RUNS
from fedjob._local.locations import absolute

StrPath: TypeAlias = str | os.PathLike[str]
OnRound: TypeAlias = Callable[[dict[str, Any]], object]


class RunArguments(TypedDict, total=False):
    """Further keyword arguments of a run on this machine. Each is an option of `fedjob run`."""

    tensorboard: StrPath
    """Folder for TensorBoard's event files."""
    mlflow: str
    """URI of an MLflow tracking server."""
    listen: str
    """HOST:PORT at which external clients register."""
    tls_cert: StrPath
    """PEM file with the certificate of that address."""
    tls_key: StrPath
    """PEM file with its key."""
    insecure: bool
    """Accept clients of other machines without a token."""
    include: StrPath | Iterable[StrPath]
    """Glob patterns of more files to send to the sites of a federation."""


class ClusterArguments(TypedDict, total=False):
    """Keyword arguments that select a cluster. In a pod without a kubeconfig, its ServiceAccount is used."""

    namespace: str | None
    """The namespace. Default: the namespace of the context, or of this pod."""
    context: str | None
    """The context in the kubeconfig. Default: the current context."""
    kubeconfig: StrPath | None
    """The kubeconfig file. Default: `KUBECONFIG`, or `~/.kube/config`."""


def plan_of(home: Path, code: Code, folder: StrPath | None, arguments: RunArguments, *, resume: bool) -> Plan:
    """Return the options of a run. Its paths are absolute, since the caller may change its folder meanwhile.

    Data paths are relative to ``home``. ``folder`` gets the run's files; ``None`` leaves the choice to the engine.
    """
    _check_names(arguments, RunArguments.__optional_keys__)
    certificate = absolute(arguments.get("tls_cert"))
    key = absolute(arguments.get("tls_key"))
    return Plan(
        home=home,
        code=code,
        folder=absolute(folder),
        runs=RUNS.absolute(),
        resume=resume,
        events=absolute(arguments.get("tensorboard")),
        mlflow=arguments.get("mlflow"),
        include=patterns_of(arguments.get("include", ())),
        listen=parse_address(arguments["listen"]) if arguments.get("listen") else None,
        environment=Security(tls_cert=certificate, tls_key=key, insecure=arguments.get("insecure")).environment(),
    )


def patterns_of(patterns: StrPath | Iterable[StrPath]) -> tuple[str, ...]:
    """Return one glob pattern or several as texts."""
    if isinstance(patterns, str | os.PathLike):
        return (str(patterns),)
    return tuple(map(str, patterns))


def cluster_of(arguments: ClusterArguments) -> Cluster:
    """Return the selected cluster."""
    _check_names(arguments, ClusterArguments.__optional_keys__)
    file = absolute(arguments.get("kubeconfig"))
    return Cluster(
        namespace=arguments.get("namespace"), context=arguments.get("context"), kubeconfig=str(file) if file else None
    )


def _check_names(names: Iterable[str], known: frozenset[str]) -> None:
    if unknown := sorted({*names} - known):
        hint = "fields of the job are changed with `replace`"
        raise UsageError(f"there is no argument {unknown[0]}; there are {', '.join(sorted(known))}, and {hint}")
