"""Command line of ``fedjob-client``."""

import logging
import os
from pathlib import Path
from typing import Any, NoReturn

import click

from fedjob_client.errors import ClientError, SettingsError, explained, raised_by_user
from fedjob_client.metrics import MetricsRecorder
from fedjob_client.settings import (
    Settings,
    check_encrypted,
    prepare_environment,
    read_config,
    set_identity,
    state_folder,
)
from fedjob_client.site import NO_SITE, Site, SiteData, decisions, read_site
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.credentials import SHOWN_VARIABLE, TOKEN_VARIABLE
from fedjob_protocol.http_server import open_ports
from fedjob_protocol.options import EXISTING_FILE
from fedjob_protocol.process import EXIT_FATAL, EXIT_USAGE, exit_now, leave_termination, log_to_stderr
from fedjob_protocol.registration import REGISTRATION_TOKEN_VARIABLE
from fedjob_protocol.routes import CLIENT_PORT, MEMBER_PORT, SERVER_URL, __version__

_log = logging.getLogger(__name__)

EPILOG = """`fedjob-client check job.yaml` shows whether this site would accept a job. Without a job (environment
variable FEDJOB_CONFIG) the client serves POST /train and POST /predict on synthetic data; GET /docs shows the API.
FEDJOB_TOKEN is the token that callers of /v1 have to send, FEDJOB_AGGREGATOR_TOKEN the one that is sent to the job's
aggregator, FEDJOB_REGISTRATION_TOKEN the one that is sent to register."""

SITE_OPTIONS = (
    click.Option(
        ["--site", "site_file"],
        type=click.Path(dir_okay=False, path_type=Path),
        envvar="FEDJOB_SITE",
        show_envvar=True,
        help="File with the policy of this site.  [default: jobs may use built-in models and data]",
    ),
    click.Option(["--data"], metavar="NAME=PATH", multiple=True, help="Data set that jobs may use; repeatable."),
    click.Option(["--trainer"], metavar="MODULE:CLASS", multiple=True, help="Trainer that jobs may use; repeatable."),
)


@click.command(
    params=[*Settings.options(), *SITE_OPTIONS], epilog=EPILOG, context_settings={"help_option_names": ["-h", "--help"]}
)
@click.version_option(__version__, prog_name="fedjob-client")
def main(site_file: Path | None, data: tuple[str, ...], trainer: tuple[str, ...], **options: Any) -> None:
    """Run a client of a federated job."""
    log_to_stderr(options["log_level"])
    try:
        given: dict[str, Any] = {name: value for name, value in options.items() if value not in ("", None)}
        servers = given.get("server_urls", SERVER_URL if "client_url" in given else None)
        given["server_urls"] = tuple(filter(None, (servers or "").replace(" ", "").split(",")))
        if not given["insecure"]:
            check_encrypted(given["server_urls"])
        given["port"] = port_of(given.get("port"), servers)
        if servers is not None and "state_dir" not in given:
            given["state_dir"] = state_folder(os.environ, given["port"])
        settings = Settings(
            registration_token=os.environ.get(REGISTRATION_TOKEN_VARIABLE, "").strip() or None,
            token=os.environ.get(TOKEN_VARIABLE) or None,
            aggregator_token=os.environ.get(SHOWN_VARIABLE) or None,
            config=read_config(os.environ),
            site=_site(site_file, data, trainer),
            **given,
        )
    except SettingsError as error:
        _die(error, EXIT_USAGE)
    prepare_environment(os.environ)
    _run(settings)


def _site(file: Path | None, data: tuple[str, ...], trainers: tuple[str, ...]) -> Site:
    """Return the policy from its file and the command line."""
    site = NO_SITE if file is None else read_site(file)
    named = {name: SiteData(path=path) for name, path in map(_named_path, data)}
    return site.model_copy(update={"data": {**site.data, **named}, "trainers": (*site.trainers, *trainers)})


@click.command("check", params=[*SITE_OPTIONS])
@click.argument("file", type=EXISTING_FILE)
def check(file: Path, site_file: Path | None, data: tuple[str, ...], trainer: tuple[str, ...]) -> None:
    """Check whether this site would accept the job in a manifest, and can read its data.

    Exit code 1 means that it would not.
    """
    prepare_environment(os.environ)
    from fedjob_client.data.registry import load_dataset  # noqa: PLC0415 - imports NumPy

    has_problem = False
    try:
        for group, decision in decisions(_site(site_file, data, trainer), file):
            problem = decision if isinstance(decision, ClientError) else None
            if isinstance(decision, ClientConfig) and decision.trainer is None:
                try:
                    load_dataset(decision.data)
                except ClientError as error:
                    problem = error
            has_problem |= problem is not None
            click.echo(f"{group}: {'accepted' if problem is None else f'refused: {problem}'}")
    except ClientError as error:
        raise click.ClickException(str(error)) from error
    if has_problem:
        raise SystemExit(1)


def _named_path(text: str) -> tuple[str, str]:
    """Parse a value of ``--data``."""
    name, _, path = text.partition("=")
    if not name or not path:
        raise SettingsError(f"--data {text}: expected NAME=PATH")
    if not Path(path).exists():
        raise SettingsError(f"--data {text}: there is no file or folder {path}")
    return name, str(Path(path).absolute())


def port_of(given: int | None, server_url: str | None) -> int:
    """Return the port to listen on; members have another default."""
    if given is not None:
        return given
    return MEMBER_PORT if server_url else CLIENT_PORT


def _run(settings: Settings) -> NoReturn:
    """Listen, load the job, serve. Earlier requests wait until the job is loaded."""
    recorder = MetricsRecorder()
    is_open = settings.token is None and settings.registration_token is None
    risk = f"anyone may use it without {REGISTRATION_TOKEN_VARIABLE}" if is_open else None
    listening = open_ports("fedjob-client", settings, recorder.registry, risk)
    # Imported here, because they import NumPy, which then reads its number of threads.
    from fedjob_client.app import serve  # noqa: PLC0415
    from fedjob_client.cuda.choice import simple_backend  # noqa: PLC0415
    from fedjob_client.service import load_job  # noqa: PLC0415

    try:
        loaded = None
        if settings.config is None:
            simple_backend(settings.device)
        else:
            set_identity(os.environ, settings.config)
            loaded = load_job(settings.config, settings)
    except ClientError as error:
        if raised := raised_by_user(error):
            _log.info("traceback of the error:", exc_info=raised)
        _die(error, EXIT_FATAL)
    has_served = False
    try:
        has_served = serve(settings, loaded, listening, recorder)
    except Exception:  # noqa: BLE001 - logged
        _log.exception("the server failed")
    exit_now(settings.stopped_exit_code if has_served else EXIT_FATAL)  # without waiting for a running training


def _die(error: ClientError, code: int) -> NoReturn:
    leave_termination(os.environ, error.reason, explained(error))
    exit_now(code)
