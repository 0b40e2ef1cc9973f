"""The command ``fedjob-aggregator``: read the settings, open folder and port, serve until a signal."""

import os
import secrets
import socket
import ssl
import sys
from dataclasses import replace
from pathlib import Path
from typing import NoReturn

from pydantic import ValidationError
from starlette.types import ASGIApp

from fedjob_aggregator._app import Settings, create_app, create_service
from fedjob_aggregator._federation.settings import HubSettings
from fedjob_aggregator._http.certificate import ServedCertificate
from fedjob_aggregator._http.server import AggregatorProtocol, serve_encrypted
from fedjob_aggregator._members.groups import DEFAULT_MAX_CLIENTS, Group, open_group
from fedjob_aggregator._metrics import MetricsRecorder
from fedjob_protocol._codes.errors import FedJobError, Refusal
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._http.application import describe
from fedjob_protocol._http.server import HttpServer, open_ports, server_config
from fedjob_protocol._messages.registration import (
    EXTERNAL_GROUPS_VARIABLE,
    OWNER_TOKEN_VARIABLE,
    REGISTRATION_TOKEN_VARIABLE,
    ExternalGroups,
    members_variable,
    registration_variable,
)
from fedjob_protocol._privacy.credentials import AGGREGATOR_KEY_VARIABLE, TOKEN_VARIABLE
from fedjob_protocol._privacy.tls import PodTls, TlsError
from fedjob_protocol._runtime.long_variables import long_variable
from fedjob_protocol._runtime.options import program
from fedjob_protocol._runtime.process import (
    EXIT_FATAL,
    EXIT_USAGE,
    announce,
    base_url,
    exit_now,
    leave_termination,
    listen,
    log_to_stderr,
    loopback_for,
    stop_on_signals,
    utc_now,
)
from fedjob_protocol._runtime.system import allow_open_files
from fedjob_protocol._storage.job_folder import FolderError
from fedjob_protocol.config import TERMINATION_LOG_VARIABLE

PROGRAM = "fedjob-aggregator"
EPILOGUE = f"""{TOKEN_VARIABLE} is the credential of the operator, {AGGREGATOR_KEY_VARIABLE} the key with which
the credentials of all other programs are verified. Without these variables, requests need no credential.
{OWNER_TOKEN_VARIABLE} opens the page, the list of clients and the training sessions."""
HUB_EPILOGUE = f"{TOKEN_VARIABLE} is the credential of the coordinator. Without it, the hub writes one to its folder."

main = program(PROGRAM, epilogue=EPILOGUE)


@main.default
def run(*, options: Settings = Settings()) -> None:
    """Receive, verify and combine the updates of federated rounds; commit and serve the models.

    Once it serves, it prints one line of JSON with its address; logs go to standard error. SIGTERM stops it cleanly. It
    serves one job, or none: then POST /aggregate and the page at / still work.
    """
    log_to_stderr(options.log_level)
    token = os.environ.get(TOKEN_VARIABLE) or None
    serves_one_job = token is not None and not options.sessions
    groups = _groups(options.max_clients, is_job=serves_one_job)
    key = os.environ.get(AGGREGATOR_KEY_VARIABLE) or None
    authority, tls = _pod_tls(options)
    owner_token = os.environ.get(OWNER_TOKEN_VARIABLE, "").strip() or None
    settings = replace(options, token=token, owner_token=owner_token, key=key, groups=groups, authority=authority)
    if options.max_clients == DEFAULT_MAX_CLIENTS:  # a job may have more slots
        slots = sum(group.external.count for group in groups)
        settings = replace(settings, max_clients=max(slots, DEFAULT_MAX_CLIENTS))
    metrics = MetricsRecorder()
    listening = open_ports(PROGRAM, settings, metrics.registry, _open_to_all(settings), tls)
    serve(settings, listening, metrics, tls)


@main.command(help_epilogue=HUB_EPILOGUE)
def hub(*, options: HubSettings) -> None:
    """Run a federation's hub, which registers sites, admits jobs and forwards the sites' requests to the jobs.

    Once it serves, it prints one line of JSON with the address for the coordinator. SIGTERM stops it cleanly.
    """
    from fedjob_aggregator._federation.server import HubServer  # noqa: PLC0415 - aiohttp takes a while to import

    log_to_stderr(options.log_level)
    allow_open_files()
    boot_id = secrets.token_hex(8)
    try:
        with stop_on_signals(lambda: exit_now(0)):  # it may wait for the folder's lock
            server = HubServer(options, os.environ, lambda url: announce(PROGRAM, url, boot_id))
    except FolderError as error:
        _give_up(error.reason, str(error), EXIT_FATAL)
    except (OSError, Refusal) as error:
        _give_up(Reason.VOLUME_UNAVAILABLE, f"cannot use the folder {options.folder}: {error}", EXIT_FATAL)
    except FedJobError as error:
        _give_up(Reason.INVALID_SPEC, str(error), EXIT_USAGE)
    server.http.run([server.admin_socket])
    exit_now(0)


def _give_up(reason: Reason, problem: str, code: int) -> NoReturn:
    if os.environ.get(TERMINATION_LOG_VARIABLE):
        leave_termination(os.environ, reason, problem)  # the operator reads this message from the pod
    sys.stderr.write(f"{PROGRAM}: {problem}\n")
    exit_now(code)


def _restart(problem: str) -> NoReturn:
    """End as in a crash. The next start verifies the folder, and then reports the damage or copies from a standby."""
    sys.stderr.write(f"{PROGRAM}: {problem}; ending, so that the next start verifies all checkpoints\n")
    exit_now(EXIT_FATAL)


def _pod_tls(settings: Settings) -> tuple[str | None, ssl.SSLContext | None]:
    """In a pod, return the job's CA certificate and the context to serve with; exit if they are invalid."""
    try:
        pod_tls = PodTls.read(os.environ)
        context = None if pod_tls is None else pod_tls.serving()
    except TlsError as error:
        _refuse(str(error))
    if pod_tls is None:
        return None, None
    if settings.tls_cert is not None:
        _refuse("--tls-cert cannot be used in a pod, which has its own certificate; remove it")
    return pod_tls.authority, context


def _refuse(problem: str) -> NoReturn:
    leave_termination(os.environ, Reason.INVALID_SPEC, problem)
    exit_now(EXIT_USAGE)


def _open_to_all(settings: Settings) -> str | None:
    """Describe the access that needs no credential, and how to prevent it; ``None`` if there is none."""
    if settings.token is None:
        return f"anyone may use it without {TOKEN_VARIABLE}"
    # A group either shares one token, or names its clients, which then have one each.
    if any(group.token is None and not group.has_names for group in settings.groups):
        return f"anyone may register without {REGISTRATION_TOKEN_VARIABLE}"
    return None


def _groups(max_clients: int, *, is_job: bool) -> tuple[Group, ...]:
    """Return the groups that may register: in a job the clients of its external groups, otherwise every client."""
    text = os.environ.get(EXTERNAL_GROUPS_VARIABLE)
    if not text and is_job:
        return ()
    if not text:
        return (open_group(max_clients, token=os.environ.get(REGISTRATION_TOKEN_VARIABLE) or None),)
    try:
        groups = ExternalGroups.model_validate_json(long_variable(os.environ, EXTERNAL_GROUPS_VARIABLE)).groups
    except ValueError as error:
        problem = describe(error) if isinstance(error, ValidationError) else error
        sys.stderr.write(f"{PROGRAM}: {EXTERNAL_GROUPS_VARIABLE}: {problem}\n")
        exit_now(EXIT_USAGE)
    accepted = []
    for position, group in enumerate(groups):
        shared_token = os.environ.get(registration_variable(position)) or None
        token_folder = os.environ.get(members_variable(position))
        accepted.append(Group(external=group, token=shared_token, tokens=Path(token_folder) if token_folder else None))
    return tuple(accepted)


def serve(
    settings: Settings, listening: socket.socket, metrics: MetricsRecorder, tls: ssl.SSLContext | None = None
) -> None:
    """Serve until a signal, then end the process. Earlier requests wait in the socket."""
    boot_id = secrets.token_hex(8)
    try:
        with stop_on_signals(lambda: exit_now(0)):  # large checkpoints take a while to be verified
            service = create_service(settings, boot_id=boot_id, wall_clock=utc_now, metrics=metrics)
    except FolderError as error:
        sys.stderr.write(f"{PROGRAM}: {error}\n")
        leave_termination(os.environ, error.reason, str(error))
        exit_now(EXIT_FATAL)
    service.store.on_damage = _restart

    # If the public port gets TLS, the operator, which runs on this machine, gets a plain port on loopback.
    plain = listening if settings.tls_cert is None else listen(loopback_for(settings.host), 0)
    renewing = []  # keeps the task that reloads the certificate alive, which the event loop does not

    async def started() -> None:
        if settings.tls_cert is not None:
            certificate = ServedCertificate((settings.tls_cert, settings.tls_key or settings.tls_cert))
            renewing.append(await serve_encrypted(server, listening, certificate))
        announce(PROGRAM, base_url(plain, has_tls=tls is not None), boot_id)

    async def stopping() -> None:
        service.stop()

    app: ASGIApp = create_app(settings, service)
    if settings.replica is not None:
        from fedjob_aggregator._http.forwarding import Forwarding  # noqa: PLC0415 - aiohttp takes a while to import

        app = Forwarding(app, settings.key, service.leader_url, settings.authority)
    server = HttpServer(server_config(app, AggregatorProtocol, tls=tls), started=started, stopping=stopping)
    server.run([plain])
    exit_now(0)  # cuts off a commit that is being written: the one before it counts, as after any crash
