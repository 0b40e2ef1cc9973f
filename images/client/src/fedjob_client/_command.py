"""The command line of a client that is started for a job, or that trains on synthetic data.

The site's agent extends it by the options of a member, and by its commands. NumPy reads its number of threads when it
is imported, so a start first prepares the environment, and only then imports its work.
"""

import logging
import os
import socket
import sys
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from pkgutil import resolve_name
from typing import NoReturn

from cyclopts import App

from fedjob_client._files.folders import enter_workspace
from fedjob_client._program.code import with_code, with_dockerfile
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client.errors import (
    ClientError,
    DataError,
    SettingsError,
    TrainerError,
    explained,
    public_message,
    raised_by_user,
)
from fedjob_client.settings import Settings, prepare_environment, read_config, set_identity
from fedjob_protocol._codes.routes import CLIENT_PORT
from fedjob_protocol._http.server import open_ports
from fedjob_protocol._messages.registration import REGISTRATION_TOKEN_VARIABLE
from fedjob_protocol._privacy.credentials import SHOWN_VARIABLE, TOKEN_VARIABLE
from fedjob_protocol._registry.agent import AGENT_COMMANDS, NO_AGENT, has_agent
from fedjob_protocol._runtime.environment import NODE_RANK_VARIABLE
from fedjob_protocol._runtime.options import Port, program
from fedjob_protocol._runtime.process import EXIT_FATAL, EXIT_USAGE, exit_now, leave_termination, log_to_stderr
from fedjob_protocol._runtime.user import keep_files_private
from fedjob_protocol.config import CONFIG_VARIABLE, NEW_LEDGER_VARIABLE, ClientConfig

_log = logging.getLogger(__name__)

EPILOGUE = """Without a job (environment variable FEDJOB_CONFIG) the client serves POST /train and POST /predict on
synthetic data; GET /docs shows the API. Callers of /v1 have to send the token in FEDJOB_TOKEN. The client sends
FEDJOB_AGGREGATOR_TOKEN to the job's aggregator, and FEDJOB_REGISTRATION_TOKEN when it registers with a server.
HTTPS_PROXY and NO_PROXY apply to --server-url."""

main = program("fedjob-client", epilogue=EPILOGUE)


def command_line(words: Sequence[str], environment: Mapping[str, str]) -> App:
    """Return the command line for some arguments: that of the site's agent, unless a job starts this client."""
    names_command = bool(words) and not words[0].startswith("-")
    is_for_site = names_command or any(word.startswith("--server-url") for word in words)
    if environment.get(CONFIG_VARIABLE) and not is_for_site:
        return main
    if has_agent():
        agent: App = resolve_name(AGENT_COMMANDS)
        return agent
    if is_for_site:
        sys.stderr.write(f"fedjob-client: {NO_AGENT}\n")
        sys.exit(EXIT_USAGE)
    return main


@main.default
def start(*, port: Port = CLIENT_PORT, options: Settings = Settings()) -> None:
    """Run a client of the job in FEDJOB_CONFIG.

    Args:
        port: TCP port to listen on; 0 picks a free one.
        options: The other settings.
    """
    log_to_stderr(options.log_level)
    try:
        settings = with_environment(replace(options, port=port))
        prepare(settings)
    except SettingsError as error:
        die(error, EXIT_USAGE)
    if settings.config is None and (settings.server_urls or settings.client_url):  # as from SERVER_URL
        die(SettingsError(NO_AGENT), EXIT_USAGE)
    run(settings)


def with_environment(settings: Settings) -> Settings:
    """Add the job and the tokens, which only the environment may have; raise `SettingsError`."""
    config = read_config(os.environ)
    if config is not None and settings.server_urls:  # it would bypass the site's policy
        raise SettingsError(f"{CONFIG_VARIABLE} has a job, but a client with --server-url gets its job from the server")
    return replace(
        settings,
        registration_token=os.environ.get(REGISTRATION_TOKEN_VARIABLE, "").strip() or None,
        token=os.environ.get(TOKEN_VARIABLE) or None,
        aggregator_token=os.environ.get(SHOWN_VARIABLE) or None,
        config=config,
    )


def prepare(settings: Settings) -> None:
    """Check the settings, and prepare the process for them; raise `SettingsError`."""
    settings.check()
    keep_files_private(settings.state_dir)
    prepare_environment(os.environ)


def listen(settings: Settings, recorder: MetricsRecorder) -> socket.socket:
    """Open the client's ports. Requests wait there until it serves."""
    has_only_probes = settings.config is not None and os.environ.get(NODE_RANK_VARIABLE, "0") not in ("", "0")
    is_open = settings.token is None and settings.registration_token is None and not has_only_probes
    risk = f"anyone may use it without {REGISTRATION_TOKEN_VARIABLE}" if is_open else None
    return open_ports("fedjob-client", settings, recorder.registry, risk, settings.serving_context())


def run(settings: Settings) -> NoReturn:
    """Listen, load the job, serve."""
    recorder = MetricsRecorder()
    listening = listen(settings, recorder)
    _run_if_further_node(settings, listening)
    # Imported here, because they import NumPy, which then reads its number of threads.
    from fedjob_client._cuda.choice import simple_backend  # noqa: PLC0415
    from fedjob_client._lifecycle.workload import installed_data_part  # noqa: PLC0415
    from fedjob_client._program.hosted import LoadedHost  # noqa: PLC0415
    from fedjob_client._program.loading import prepare_server  # noqa: PLC0415
    from fedjob_client._program.pulse import Pulse  # noqa: PLC0415
    from fedjob_client._program.server import serve  # noqa: PLC0415
    from fedjob_client._program.service import load_job  # noqa: PLC0415
    from fedjob_client._tasks.training import admit  # noqa: PLC0415
    from fedjob_client.app import create_app  # noqa: PLC0415

    try:
        loaded = None
        if settings.config is None:
            simple_backend(settings.device)  # raises if a GPU is required and there is none
        else:
            set_identity(os.environ, settings.config)
            config = enter_workspace(with_code(settings.config, os.environ))
            installed_data_part(config.data.name).begin_process(config)
            loaded = LoadedHost(config, settings) if config.hosts else load_job(config, settings)
            check_job = partial(admit, may_create_ledger=os.environ.get(NEW_LEDGER_VARIABLE) == "1")
            if not isinstance(loaded, LoadedHost):
                check_job(loaded)
                prepare_server(loaded)
            elif config.training or (config.privacy and config.privacy.differential):
                loaded.clients.call(config.index, check_job)  # the host's first client stands for all
    except ClientError as error:
        if raised := raised_by_user(error):
            _log.info("traceback of the error:", exc_info=raised)
        die(_for_status(with_dockerfile(error, settings.config), settings.config), EXIT_FATAL)
    serve(create_app(settings, loaded, recorder, pulse=Pulse(settings)), settings, listening)


def _run_if_further_node(settings: Settings, listening: socket.socket) -> None:
    """In a further pod of a client with several nodes: enter the job's code, and run ranks for ever."""
    from fedjob_client._nodes.links import node_rank  # noqa: PLC0415 - after the number of threads is set

    try:
        if settings.config is None or not node_rank(os.environ):
            return
        set_identity(os.environ, settings.config)
        enter_workspace(with_code(settings.config, os.environ))
    except ClientError as error:
        die(error, EXIT_FATAL)
    from fedjob_client._program.further_node import serve_further_node  # noqa: PLC0415

    serve_further_node(settings, listening, partial(die, code=EXIT_FATAL))


def _for_status(error: ClientError, config: ClientConfig | None) -> ClientError:
    """Return an error for the job's status. That of a private job must not quote the data."""
    raised = raised_by_user(error)
    has_user_code_failed = raised is not None and not isinstance(raised, ImportError)
    may_quote = isinstance(error, DataError) or has_user_code_failed
    if config is None or config.privacy is None or not may_quote:
        return error
    _log.error("%s", explained(error))
    message = public_message(error) or "the client cannot start; in a private job, only its log has the details"
    return DataError(message) if isinstance(error, DataError) else TrainerError(message)


def die(error: ClientError, code: int) -> NoReturn:
    """Exit, and leave the error where the job's status finds it."""
    leave_termination(os.environ, error.reason, explained(error))
    exit_now(code)
