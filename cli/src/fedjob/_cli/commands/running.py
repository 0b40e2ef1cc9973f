"""Declare the commands that run programs on this machine: ``run``, ``lab`` and ``server``.

The docstrings are the help texts. Each command imports its implementation when it runs, so ``--help`` is fast.
"""

import os
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from fedjob._cli.commands.options import (
    MANIFEST,
    MLFLOW,
    OVERRIDES,
    PORT,
    SUBSTITUTE,
    TENSORBOARD,
    PathType,
    address,
    count,
    folder_option,
    security_options,
)
from fedjob._cli.commands.root import cli

if TYPE_CHECKING:
    from fedjob_protocol._runtime.forkserver import ForkServer


@contextmanager
def fork_server() -> Iterator["ForkServer"]:
    """Start the process from which clients and aggregators are forked.

    Its imports take a second, as do those of the command. So the command imports inside the block, and they overlap.
    """
    from fedjob_protocol._runtime.forkserver import ForkServer

    with closing(ForkServer(os.environ)) as forks:
        forks.prepare()
        yield forks


@cli.command("run")
@MANIFEST
@OVERRIDES
@folder_option("Folder of the run.  [default: runs/NAME, runs/NAME-2, …]")
@click.option(
    "--resume",
    is_flag=True,
    help="Resume the run in --dir, or the newest one, with FILE as it is now. See also `fedjob resume`.",
)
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
@click.option("--include", metavar="GLOB", multiple=True, help="Also send these files to the sites of a federation.")
@click.option("--open", "opens_page", is_flag=True, help="Open the page of the run in your browser.")
@security_options
@TENSORBOARD
@MLFLOW
def run_command(folder: Path | None, resume: bool, opens_page: bool, **options: Any) -> None:
    """Run the job in FILE on this machine. FILE is a manifest or the folder of a Flower app.

    Exit codes: 0 Complete, 1 Failed, 2 wrong manifest or usage (nothing was started), 130 interrupted (can be resumed).
    """
    with fork_server() as forks:
        from fedjob._cli.run import run
        from fedjob._cli.run_options import RunOptions

        sys.exit(run(RunOptions(**options), forks, folder=folder, resume=resume, opens_page=opens_page))


@cli.command("lab")
@click.option("--clients", default=3, type=click.IntRange(1, 50), help="Number of clients.")
@click.option("--client-port", default=8001, type=PORT, help="Port of the first client; the others use the next ports.")
@click.option("--aggregator-port", default=9000, type=PORT, help="Port of the aggregator.")
@click.option(
    "--metrics-port",
    default=9190,
    type=PORT,
    help="Port of the aggregator's metrics for Prometheus; the clients use the next ports.",
)
@folder_option("Folder of the aggregator.  [default: a temporary one]")
def lab_command(**options: Any) -> None:
    """Start clients and an aggregator to explore with curl. Stop them with Ctrl-C."""
    from fedjob._cli.lab import run_lab

    run_lab(**options)


@cli.command("server")
@click.argument("file", metavar="[FILE]", required=False, type=PathType())
@OVERRIDES
@click.option(
    "--host",
    envvar="FEDJOB_HOST",
    default="127.0.0.1",
    help="Address to listen on; 0.0.0.0 for all of IPv4, :: for IPv6 too.",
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
@click.option(
    "--replicas",
    type=click.IntRange(1, 5),
    help="Number of aggregators, for failover.  [default: the manifest's, or 1]",
)
@click.option(
    "--start-when-ready",
    "starts_when_ready",
    is_flag=True,
    help=(
        "Start the first session without a request, once enough clients are registered and --join-wait-seconds "
        "have passed."
    ),
)
@click.option(
    "--places",
    default=0,
    type=click.IntRange(0, 10_000),
    help="Minimum number of client slots per session. A client whose index is below this number keeps its index.",
)
@click.option(
    "--min-clients",
    type=click.IntRange(1, 10_000),
    help="Minimum number of clients to start a session, and of updates to commit a round.  "
    "[default: the manifest's, or 1]",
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
    environment variable FEDJOB_REGISTRATION_TOKEN is set, clients need this token to register. All other requests
    then need the owner's token: FEDJOB_OWNER_TOKEN, or else the one that the server writes to owner-token in --dir.
    """
    with fork_server() as forks:
        from fedjob._cli.server import run_server
        from fedjob._engine.sessions import ServerOptions

        run_server(ServerOptions(**options), forks)
