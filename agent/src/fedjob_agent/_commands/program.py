"""The command line of ``fedjob-client`` at a site: its commands, and without one, the start of a member."""

import logging
import os
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Annotated, NoReturn

from cyclopts import Parameter
from filelock import FileLock, Timeout

from fedjob_agent._approval import commands as approval_commands
from fedjob_agent._commands import policy_commands, site_commands
from fedjob_agent._commands.help import WITHOUT_COMMAND, group_by_task
from fedjob_agent._commands.site_options import SiteOptions
from fedjob_agent._hub.proxies import proxies_for
from fedjob_agent._member.mandated import with_mandate
from fedjob_agent._offer import commands as offer_commands
from fedjob_client import _command as client
from fedjob_client._policy.job_policy import mandate_of
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client.errors import ClientError, SettingsError
from fedjob_client.settings import Settings, state_folder
from fedjob_protocol._codes.routes import CLIENT_PORT, MEMBER_PORT, SERVER_URL
from fedjob_protocol._runtime.options import Port, program
from fedjob_protocol._runtime.process import EXIT_FATAL, EXIT_USAGE, log_to_stderr

_log = logging.getLogger(__name__)

_GROUPED = Parameter(group=WITHOUT_COMMAND)

main = program("fedjob-client", epilogue=client.EPILOGUE)
for _module in (policy_commands, site_commands, approval_commands, offer_commands):
    _module.add_commands(main)
group_by_task(main)


@main.default
def start(
    *,
    port: Annotated[Port | None, _GROUPED] = None,
    options: Annotated[Settings, _GROUPED] = Settings(),
    policy: Annotated[SiteOptions, _GROUPED] = SiteOptions(),
) -> None:
    """Take part in federated jobs with the data of this site.

    Args:
        port: TCP port to listen on; 0 picks a free one. [default: 8000; with --server-url 5000]
        options: The other settings.
        policy: The policy of the site.
    """
    log_to_stderr(options.log_level)
    servers = options.server_urls
    if not servers and options.client_url:
        servers = (SERVER_URL,)
    if port is None:
        port = MEMBER_PORT if servers else CLIENT_PORT
    state_dir = options.state_dir or (state_folder(os.environ, port) if servers else None)
    try:
        settings = client.with_environment(replace(options, port=port, server_urls=servers, state_dir=state_dir))
        settings = with_mandate(replace(settings, site=policy.read()), os.environ)
        client.prepare(settings)
        settings = replace(settings, proxies=proxies_for(servers, os.environ))
    except SettingsError as error:
        client.die(error, EXIT_USAGE)
    if servers:
        mandate = mandate_of(settings.site)
        with _member_lock(mandate.folder) if mandate else nullcontext():
            _run_member(settings)
    else:
        client.run(settings)


def _member_lock(job_folder: Path) -> AbstractContextManager[object]:
    """Lock a job of a federation. The member of a killed agent may not have ended yet."""
    lock = FileLock(job_folder / "member.lock")
    try:
        return lock.acquire(timeout=0)
    except Timeout:
        _log.warning("waiting for the earlier client of this job to end")
        return lock.acquire()


def _run_member(settings: Settings) -> NoReturn:
    recorder = MetricsRecorder()
    is_started_by_agent = mandate_of(settings.site) is not None
    listening = None if is_started_by_agent else client.listen(settings, recorder)
    # Imported here, because they import NumPy, which then reads its number of threads.
    from fedjob_agent._member.app import create_member_app  # noqa: PLC0415
    from fedjob_client._cuda.choice import simple_backend  # noqa: PLC0415
    from fedjob_client._program.pulse import Pulse  # noqa: PLC0415
    from fedjob_client._program.server import serve  # noqa: PLC0415
    from fedjob_client._secure.job import check_own_key  # noqa: PLC0415

    try:
        check_own_key(settings.site, settings.state_dir)
        simple_backend(settings.device)  # raises if a GPU is required and there is none
    except ClientError as error:
        client.die(error, EXIT_FATAL)
    serve(create_member_app(settings, recorder, Pulse(settings)), settings, listening)
