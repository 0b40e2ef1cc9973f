"""``fedjob-operator``: read flags and environment, and run the operator until it is stopped."""

import asyncio
import logging
import os
import secrets
import signal
import socket
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import click
from pydantic import ValidationError

from fedjob_operator.adapters.kube.client import LoginError
from fedjob_operator.api.problems import problems_of
from fedjob_operator.api.settings import JobSettings
from fedjob_operator.service import HEALTH_PORT, KeyUnusableError, OperatorSettings, serve
from fedjob_protocol.process import log_to_stderr
from fedjob_protocol.routes import METRICS_PORT, __version__

_QUIET: Final = ("kopf", "aiohttp", "kubernetes", "asyncio", "urllib3")
"""Libraries whose messages below WARNING are shown at level DEBUG only."""


def configure_logs(level: str, *, as_json: bool) -> None:
    """Log to standard error."""
    log_to_stderr(level, as_json=as_json)
    if level != "DEBUG":
        for name in _QUIET:
            logging.getLogger(name).setLevel(logging.WARNING)
        # It warns at each start that it does not handle signals, which is intended.
        logging.getLogger("kopf._core.reactor.running").setLevel(logging.ERROR)


PORT: Final = click.IntRange(0, 65535)


def names(value: str) -> tuple[str, ...]:
    """Split names at commas."""
    return tuple(name for part in value.split(",") if (name := part.strip()))


def job_settings(value: str) -> JobSettings:
    """Parse the settings of all jobs."""
    try:
        return JobSettings.model_validate_json(value, by_alias=True, by_name=False)
    except ValidationError as error:
        raise click.BadParameter("; ".join(map(str, problems_of(error, JobSettings)))) from error


def own_namespace(file: Path = Path("/var/run/secrets/kubernetes.io/serviceaccount/namespace")) -> str:
    """Return the namespace of the pod that this runs in, or ``default`` outside of one."""
    try:
        return file.read_text(encoding="utf-8").strip() or "default"
    except OSError:
        return "default"


def own_identity() -> str:
    """Return a unique name for this process."""
    return f"{socket.gethostname()}_{os.getpid()}_{secrets.token_hex(4)}"


@click.command(
    context_settings={
        "help_option_names": ["-h", "--help"],
        "auto_envvar_prefix": "FEDJOB_OPERATOR",
        "show_default": True,
    }
)
@click.option("--jobs", type=job_settings, default="{}",
              help="Settings for all jobs as JSON: the chart's value jobs.")  # fmt: skip
@click.option("--namespaces", type=names, default="",
              help="Comma-separated namespaces to watch for jobs; empty: all.")  # fmt: skip
@click.option("--namespace", default=own_namespace, show_default="that of the pod, or default",
              help="Namespace of the operator, with its Lease and key.")  # fmt: skip
@click.option("--identity", default=own_identity, show_default="host name and a random part",
              help="Unique name of this operator in the Lease, such as that of its pod.")  # fmt: skip
@click.option("--key-secret", default="fedjob-operator-key",
              help="Secret with the key for the credentials of jobs; created if it does not exist.")  # fmt: skip
@click.option("--lease", default="fedjob-operator", help="Lease for the leader election.")
@click.option("--host", default="0.0.0.0", help="Address to listen on for health checks and metrics.")  # noqa: S104 - a pod
@click.option("--health-port", type=PORT, default=HEALTH_PORT, help="Port of /healthz and /readyz; 0 picks a free one.")
@click.option("--metrics-port", type=PORT, default=METRICS_PORT, help="Port of /metrics; 0 picks a free one.")
@click.option("--reach", type=click.Choice(["direct", "api-proxy"]), default="direct",
              help="Reach pods directly, or from outside the cluster through the API server.")  # fmt: skip
@click.option("--kubeconfig", type=click.Path(dir_okay=False), default=None,
              help="Kubeconfig file.  [default: the pod's ServiceAccount, or that of kubectl]")  # fmt: skip
@click.option("--context", default=None, help="Context of the kubeconfig.  [default: the current one]")
@click.option("--log-level", type=click.Choice(["debug", "info", "warning", "error"], case_sensitive=False),
              default="info", help="Verbosity of the log on standard error.")  # fmt: skip
@click.option("--log-format", type=click.Choice(["text", "json"]), default="text", help="Format of log lines.")
@click.version_option(__version__, prog_name="fedjob-operator")
def main(log_level: str, log_format: str, **settings: Any) -> None:
    """Run the FederatedJobs of a cluster.

    Every option can also be set as an environment variable: --log-level is FEDJOB_OPERATOR_LOG_LEVEL. SIGTERM stops the
    operator. Jobs keep running, and the next operator takes them over.
    """
    configure_logs(log_level.upper(), as_json=log_format == "json")
    try:
        asyncio.run(run(OperatorSettings(**settings)))
    except (LoginError, KeyUnusableError, OSError) as error:
        raise click.ClickException(str(error)) from error


async def run(settings: OperatorSettings) -> None:
    """Run the operator until SIGTERM or SIGINT."""
    loop = asyncio.get_running_loop()
    serving = loop.create_task(serve(settings), name="operator")
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, lambda: serving.cancelling() or serving.cancel())
    with suppress(asyncio.CancelledError):
        await serving


if __name__ == "__main__":
    main()
