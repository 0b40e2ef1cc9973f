"""``fedjob-operator``: read flags and environment, and run the operator until it is stopped."""

import asyncio
import logging
import signal
from contextlib import suppress
from typing import Any

import click

from fedjob_operator.adapters.kube.client import LoginError
from fedjob_operator.service import KeyUnusableError, OperatorSettings, serve
from fedjob_protocol.process import log_to_stderr
from fedjob_protocol.routes import __version__


@click.command(
    params=OperatorSettings.options("FEDJOB_OPERATOR"), context_settings={"help_option_names": ["-h", "--help"]}
)
@click.version_option(__version__, prog_name="fedjob-operator")
def main(**options: Any) -> None:
    """Run the FederatedJobs of a cluster.

    Every option can also be set as an environment variable: --log-level is FEDJOB_OPERATOR_LOG_LEVEL. SIGTERM stops the
    operator. Jobs keep running, and the next operator takes them over.
    """
    settings = OperatorSettings(**options)
    log_to_stderr(settings.log_level, as_json=settings.log_format == "json")
    if settings.log_level != "debug":  # kopf warns at each start that it does not handle signals, which is intended
        logging.getLogger("kopf._core.reactor.running").setLevel(logging.ERROR)
    try:
        asyncio.run(run(settings))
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
