"""Run a job on this machine: the operator's loop over local processes and a file."""

import asyncio
import gc
import os
import signal
import socket
import ssl
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Protocol, TypeVar

import aiohttp

from fedjob import EXIT_USAGE, CommandError
from fedjob.folder import RUNS, RunFolder
from fedjob_operator.adapters.http import HttpPrograms
from fedjob_operator.adapters.local import JobFile, LocalPods, LocalSettings
from fedjob_operator.api.spec import External
from fedjob_operator.api.v1alpha1 import FederatedJob
from fedjob_operator.core.context import LOCAL
from fedjob_operator.core.observed import Direction, Observed
from fedjob_operator.reconcile import OnChange, Reconciler
from fedjob_protocol.concurrency import background
from fedjob_protocol.process import INSECURE_VARIABLE, CannotListenError, base_url, check_reach, listen, utc_now
from fedjob_protocol.registration import MEMBER_TOKENS_VARIABLE, REGISTRATION_TOKEN_VARIABLE

Result = TypeVar("Result")


class Directing(Protocol):
    """A program that decides on the participants and metrics of a job's rounds."""

    wake: Callable[[], None]
    """Set by the engine; to be called when the direction has changed."""

    def direct(self, job: FederatedJob, seen: Observed) -> Direction:
        """Return the direction for one pass of the loop."""
        ...


def check_registration(host: str, groups: Sequence[External] = ()) -> None:
    """Refuse an address that other machines can reach if clients need no token to register.

    Args:
        host: The address.
        groups: Groups of clients that register; those with named members need the tokens of these.

    Raises:
        CommandError: If it is such an address, or a member has no token of its own.
    """
    open_groups = [group for group in groups if not group.members]
    for group in groups:
        check_member_tokens(group.members)
    if os.environ.get(REGISTRATION_TOKEN_VARIABLE) or (groups and not open_groups):
        return
    problem = f"anyone may register without {REGISTRATION_TOKEN_VARIABLE}"
    try:
        check_reach(host, problem, is_insecure=os.environ.get(INSECURE_VARIABLE) == "1")
    except CannotListenError as error:
        raise CommandError(str(error), exit_code=EXIT_USAGE) from error


def check_member_tokens(members: Sequence[str]) -> None:
    """Check that each member has a token of its own in the folder in ``FEDJOB_MEMBER_TOKENS``.

    Raises:
        CommandError: If one has none, or that of another one.
    """
    folder = Path(os.environ.get(MEMBER_TOKENS_VARIABLE, ""))
    owners: dict[str, str] = {}
    for name in members:
        try:
            token = (folder / name).read_text(encoding="utf-8").strip()
        except (OSError, UnicodeDecodeError):
            token = ""
        if not token:
            message = f"member {name} has no token: write one to {folder / name}"
            raise CommandError(f"{message} ({MEMBER_TOKENS_VARIABLE} names the folder)", exit_code=EXIT_USAGE)
        if other := owners.get(token):
            raise CommandError(f"the members {other} and {name} have the same token", exit_code=EXIT_USAGE)
        owners[token] = name


def open_address(host: str, port: int, *, option: str) -> socket.socket:
    """Open a listening socket, and check the certificate for it.

    Raises:
        CommandError: If it cannot be opened; the message names the ``option`` of the port.
    """
    if certificate := os.environ.get("FEDJOB_TLS_CERT"):
        try:
            ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(certificate, os.environ.get("FEDJOB_TLS_KEY"))
        except (OSError, ssl.SSLError) as error:
            is_foreign = any(text in str(error) for text in ("MISMATCH", "NO_CERTIFICATE_ASSIGNED"))
            reason = "the key does not belong to it" if is_foreign else error
            raise CommandError(f"--tls-cert {certificate} cannot be used: {reason}", exit_code=EXIT_USAGE) from error
    try:
        return listen(host, port, option=option)
    except CannotListenError as error:
        raise CommandError(str(error), exit_code=EXIT_USAGE) from error


def public_url(listening: socket.socket) -> str:
    """Return the URL at which clients on this machine reach a server."""
    url = base_url(listening)
    return url.replace("http://", "https://", 1) if os.environ.get("FEDJOB_TLS_CERT") else url


def interruptible(work: Callable[[], Coroutine[Any, Any, Result]]) -> Result:
    """Run a coroutine in a new event loop, and cancel it on SIGINT or SIGTERM.

    Raises:
        KeyboardInterrupt: If it was cancelled.
    """

    async def main() -> Result:
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, signal.raise_signal, signal.SIGINT)
        return await work()

    signal.signal(signal.SIGINT, signal.default_int_handler)  # shells make background jobs ignore it
    gc.freeze()  # modules live until the end; to search them for garbage, then as well, takes a quarter of a second
    with asyncio.Runner(loop_factory=_loop_factory()) as runner:
        return runner.run(main())


def _loop_factory() -> Callable[[], asyncio.AbstractEventLoop] | None:
    try:
        import uvloop  # noqa: PLC0415 - not available on all systems
    except ImportError:
        return None
    return uvloop.new_event_loop


async def execute(
    settings: LocalSettings,
    on_change: OnChange,
    *,
    stopped: asyncio.Event | None = None,
    director: Directing | None = None,
) -> FederatedJob:
    """Run the job in a folder until it is finished, and stop its processes.

    Args:
        settings: Settings of its processes.
        on_change: Called after each change of the status.
        stopped: Once it is set, the job ends with its last model.
        director: Directs the rounds.

    Raises:
        CommandError: If the file of the job disappears.
    """
    folder = RunFolder(settings.folder)
    pods = LocalPods(settings, clock=utc_now)
    connector = aiohttp.TCPConnector(limit=0, keepalive_timeout=60)
    async with aiohttp.ClientSession(connector=connector) as session:
        reconciler = Reconciler(
            store=JobFile(folder.job_file, among=[folder.path.parent, RUNS]),
            pods=pods,
            programs=HttpPrograms(session, job_key=settings.job_key),
            clock=utc_now,
            on_change=on_change,
            platform=replace(LOCAL, fails_at_once=True),  # the user is there to correct the mistake
        )
        pods.on_event = reconciler.wake
        if director:
            reconciler.direct, director.wake = director.direct, reconciler.wake

        async def stop() -> None:
            if stopped is not None:
                await stopped.wait()
                reconciler.stop()

        try:
            async with background(stop(), "stop"):
                job = await reconciler.run()
        finally:
            await pods.close()
    if job is None:
        raise CommandError(f"{folder.job_file} was removed while the job was running")
    return job
