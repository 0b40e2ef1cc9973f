"""The command line of ``fedjob-client``: run a client, check a manifest against a site's policy, and manage ledgers.

The commands of a federation are added from `_federation`. NumPy reads its number of threads when it is imported, so
each command first prepares the environment, and only then imports its work.
"""

import logging
import os
import sys
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Annotated, NoReturn

from cyclopts import App, Parameter
from cyclopts.types import Directory, ExistingFile
from filelock import FileLock, Timeout

from fedjob_agent._approval import commands as approval_commands
from fedjob_agent._commands import site_commands as agent_commands
from fedjob_agent._commands.help import WITHOUT_COMMAND, group_by_task
from fedjob_agent._dialog.options import named_path
from fedjob_agent._member.mandated import with_mandate
from fedjob_agent._offer import commands as offer_commands
from fedjob_agent._policy.algorithms import with_algorithms
from fedjob_agent._policy.listed import TRUST_WARNING
from fedjob_agent._policy.manifest import UnlistedError, decisions
from fedjob_agent._policy.policy_file import check_record_rules, read_rules, read_site, with_named_data
from fedjob_client._files.folders import enter_workspace
from fedjob_client._policy.job_policy import mandate_of, need_of_agent
from fedjob_client._policy.mandate import MANDATE_VARIABLE
from fedjob_client._policy.policy import NO_SITE, SitePolicy
from fedjob_client._policy.proxies import proxies_for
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
from fedjob_client.settings import (
    Settings,
    prepare_environment,
    read_config,
    set_identity,
    state_folder,
)
from fedjob_protocol._codes.routes import CLIENT_PORT, MEMBER_PORT, SERVER_URL
from fedjob_protocol._http.server import open_ports
from fedjob_protocol._messages.registration import REGISTRATION_TOKEN_VARIABLE
from fedjob_protocol._policy.script_commands import entry_problem
from fedjob_protocol._privacy.accountant import ORDERS
from fedjob_protocol._privacy.credentials import SHOWN_VARIABLE, TOKEN_VARIABLE
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._runtime.environment import UNREAD_DRAFT_VARIABLE
from fedjob_protocol._runtime.garbage import collector_paused
from fedjob_protocol._runtime.options import Port, between, program
from fedjob_protocol._runtime.process import EXIT_FATAL, EXIT_USAGE, exit_now, leave_termination, log_to_stderr
from fedjob_protocol._runtime.system import escape_unencodable_output
from fedjob_protocol._runtime.user import keep_files_private
from fedjob_protocol.config import NEW_LEDGER_VARIABLE, ClientConfig
from fedjob_workloads._tables.site.without_pandas import hide_pandas

_log = logging.getLogger(__name__)

EPILOGUE = """Without a job (environment variable FEDJOB_CONFIG) the client serves POST /train and POST /predict on
synthetic data; GET /docs shows the API. Callers of /v1 have to send the token in FEDJOB_TOKEN. The client sends
FEDJOB_AGGREGATOR_TOKEN to the job's aggregator, and FEDJOB_REGISTRATION_TOKEN when it registers with a server.
HTTPS_PROXY and NO_PROXY apply to --server-url."""

LOGGER_OF_STATISTICS = "fedjob_workloads._tables.site.trainer"
"""The logger that tells missing values and rare values of a client's data."""

_GROUPED = Parameter(group=WITHOUT_COMMAND)

main = program("fedjob-client", epilogue=EPILOGUE)


@Parameter(name="*")
@dataclass(frozen=True)
class SiteOptions:
    """Options for the policy of a site."""

    file: Annotated[Path | None, Parameter(name="--site")] = None
    """File with the policy of this site. [default: one job may train built-in models, or the sessions of one
    server]"""
    data: Annotated[tuple[str, ...], Parameter(metavar="NAME=PATH", show_default=False, allow_config=False)] = ()
    """Dataset that jobs may use; repeatable."""
    trainer: Annotated[tuple[str, ...], Parameter(metavar="MODULE:CLASS", show_default=False, allow_config=False)] = ()
    """Trainer that jobs may use: a class, or a script with its arguments, such as 'train.py --lr 0.1'; repeatable."""
    algorithm: Annotated[tuple[str, ...], Parameter(metavar="NAME", show_default=False, allow_config=False)] = ()
    """Algorithm that jobs may run here: a built-in one, an entry point or MODULE:CLASS; repeatable."""

    def read(self) -> SitePolicy:
        """Return the policy from its file and the other options."""
        if self.file is None:
            site = NO_SITE
        elif MANDATE_VARIABLE in os.environ:  # an agent's member needs only the files of its one job
            site = read_rules(self.file)
        else:
            site = read_site(self.file)
        site = with_named_data(site, dict(map(named_path, self.data)))
        site = site.model_copy(update={"trainers": (*site.trainers, *self.trainer)})
        check_record_rules(site)
        for problem in filter(None, map(entry_problem, site.trainers)):
            _log.warning("trainers: %s", problem)
        if site.trust_researchers and MANDATE_VARIABLE not in os.environ:  # an agent says it on its screens
            _log.warning("%s", TRUST_WARNING)
        return with_algorithms(site, self.algorithm)


@Parameter(name="*")
@dataclass(frozen=True)
class LedgerOptions:
    """Options that find the ledgers of a member."""

    state_dir: Directory | None = None
    """The client's state directory, which holds its privacy ledgers. [default: the directory of a client with this
    --port]"""
    port: Port = MEMBER_PORT
    """The client's port, which selects the default state directory."""

    def folder(self) -> Path:
        """Return the state directory."""
        folder = self.state_dir or state_folder(os.environ, self.port)
        if folder is None:
            raise SettingsError("there is no default state directory here; name one with --state-dir")
        keep_files_private(folder)
        return folder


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
    try:
        settings = replace(
            options,
            port=port,
            server_urls=servers,
            state_dir=options.state_dir or (state_folder(os.environ, port) if servers else None),
            registration_token=os.environ.get(REGISTRATION_TOKEN_VARIABLE, "").strip() or None,
            token=os.environ.get(TOKEN_VARIABLE) or None,
            aggregator_token=os.environ.get(SHOWN_VARIABLE) or None,
            config=read_config(os.environ),
            site=policy.read(),
        )
        settings = with_mandate(settings, os.environ)
        settings.check()
        keep_files_private(settings.state_dir)
        settings = replace(settings, proxies=proxies_for(servers, os.environ))
    except SettingsError as error:
        _die(error, EXIT_USAGE)
    prepare_environment(os.environ)
    mandate = mandate_of(settings.site)
    with _member_lock(mandate.folder) if mandate else nullcontext():
        _run(settings)


@main.command(help_epilogue="")
def check(
    manifest: ExistingFile, /, *, policy: SiteOptions = SiteOptions(), ledgers: LedgerOptions = LedgerOptions()
) -> int:
    """Check whether this site would accept the job in a manifest, and show what it would send.

    Exit code 1 means that the site would refuse the job, or that a file is invalid. To find misspelt fields, use fedjob
    check.
    """
    prepare_environment(os.environ)
    from fedjob_agent._approval.trial import policy_to_check  # noqa: PLC0415 - not needed to start
    from fedjob_agent._checks.member import disclosures  # noqa: PLC0415 - imports NumPy
    from fedjob_client._secure.job import check_own_key  # noqa: PLC0415

    escape_unencodable_output()
    has_problem = False
    try:
        site = _policy(policy, ledgers)
        if need_of_agent(site):  # the policy has rules that only an agent can apply
            site = policy_to_check(site, ledgers.folder())
        if site.require.secure_aggregation:
            check_own_key(site, ledgers.folder())
        for group, group_policy, decision in decisions(site, manifest):
            problem = decision if isinstance(decision, ClientError) else None
            # Check the rows first: listing an analysis is useless if they refuse it.
            job = decision.allowed if isinstance(decision, UnlistedError) else decision
            if isinstance(job, ClientConfig):
                try:
                    lines = disclosures(group_policy, job, manifest, ledgers.folder)
                    if problem is None:
                        print(f"{group}: accepted", *lines, sep="\n  ")
                except ClientError as error:
                    problem = error
            if problem is not None:
                has_problem = True
                print(f"{group}: refused: {explained(problem)}")
    except ClientError as error:
        sys.exit(f"fedjob-client: {error}")
    return int(has_problem)


ledger = App(
    name="ledger",
    help="Manage the ledgers that record this site's spent privacy budget (require.recordPrivacy).",
    help_epilogue="",
)
main.command(ledger)


@ledger.command(name="create")
def create_ledger(
    name: str,
    /,
    *,
    order: Annotated[int | None, between(ORDERS[0], ORDERS[-1])] = None,
    policy: SiteOptions = SiteOptions(),
    ledgers: LedgerOptions = LedgerOptions(),
) -> None:
    """Create the empty ledger of a dataset. Do this only once: a new ledger forgets what earlier jobs have spent.

    Args:
        name: The data set, as in require.recordPrivacy.
        order: Order of Rényi differential privacy; it cannot be changed later. [default: the best for the budget]
        policy: The policy of the site.
        ledgers: The place of the ledger.
    """
    from fedjob_agent._checks.ledgers import created  # noqa: PLC0415 - not needed to start

    escape_unencodable_output()
    try:
        print(created(_policy(policy, ledgers), name, ledgers.folder(), order))
    except ClientError as error:
        sys.exit(f"fedjob-client: {error}")


@ledger.command(name="show")
def show_ledgers(*, policy: SiteOptions = SiteOptions(), ledgers: LedgerOptions = LedgerOptions()) -> None:
    """Show each dataset's spent budget, by job. Exit code 1 means that a ledger cannot be used."""
    from fedjob_agent._checks.ledgers import shown  # noqa: PLC0415 - not needed to start

    escape_unencodable_output()
    try:
        for line in shown(_policy(policy, ledgers), ledgers.folder()):
            print(line)
    except ClientError as error:
        sys.exit(f"fedjob-client: {error}")


@main.command(help_epilogue="")
def key(*, state_dir: Directory | None = None, port: Port = MEMBER_PORT) -> None:
    """Print this site's public key for secure aggregation; create it if there is none.

    Send the key to the other sites directly, not through the server.

    Args:
        state_dir: The client's state directory, which keeps the private key. [default: one per user and port]
        port: The client's port, which selects the default directory.
    """
    prepare_environment(os.environ)
    from fedjob_client._secure.job import site_identity  # noqa: PLC0415 - imports NumPy

    folder = state_dir or state_folder(os.environ, port)
    try:
        if folder is None:
            raise SettingsError("there is no default state directory; name one with --state-dir")
        print(site_identity(folder).public)
    except ClientError as error:
        sys.exit(f"fedjob-client: {error}")


agent_commands.add_commands(main)
approval_commands.add_commands(main)
offer_commands.add_commands(main)
group_by_task(main)


def _policy(options: SiteOptions, where: LedgerOptions) -> SitePolicy:
    """Return the policy of the options; without any, that of the folder's agent, if it has one."""
    from fedjob_agent._state.folder import AgentFolder  # noqa: PLC0415 - not needed to start

    state = where.state_dir or state_folder(os.environ, where.port)
    has_no_options = options == SiteOptions()
    if has_no_options and state:
        folder = AgentFolder(state)
        if os.path.isfile(folder.enrolment_file):  # noqa: PTH113 - never raises
            return folder.policy()
    return options.read()


def _member_lock(job_folder: Path) -> AbstractContextManager[object]:
    """Lock a job of a federation. The member of a killed agent may not have ended yet."""
    lock = FileLock(job_folder / "member.lock")
    try:
        return lock.acquire(timeout=0)
    except Timeout:
        _log.warning("waiting for the earlier client of this job to end")
        return lock.acquire()


def _run(settings: Settings) -> NoReturn:
    """Listen, load the job, serve. Earlier requests wait until the job is loaded."""
    recorder = MetricsRecorder()
    is_open = settings.token is None and settings.registration_token is None
    risk = f"anyone may use it without {REGISTRATION_TOKEN_VARIABLE}" if is_open else None
    listening = None
    if not mandate_of(settings.site):  # a member that an agent has started opens no port
        listening = open_ports("fedjob-client", settings, recorder.registry, risk, settings.serving_context())
    # Imported here, because they import NumPy, which then reads its number of threads.
    with collector_paused():
        from fedjob_client._cuda.choice import simple_backend  # noqa: PLC0415
        from fedjob_client._program.hosted import LoadedHost  # noqa: PLC0415
        from fedjob_client._program.loading import prepare_server  # noqa: PLC0415
        from fedjob_client._program.service import load_job  # noqa: PLC0415
        from fedjob_client._secure.job import check_own_key  # noqa: PLC0415
        from fedjob_client._tasks.training import admit  # noqa: PLC0415
        from fedjob_client.app import serve  # noqa: PLC0415
        from fedjob_workloads._tables.checks.proposals import refuse_unread_draft  # noqa: PLC0415

    try:
        check_own_key(settings.site, settings.state_dir)
        loaded = None
        if settings.config is None:
            simple_backend(settings.device)  # raises if a GPU is required and there is none
        else:
            set_identity(os.environ, settings.config)
            config = enter_workspace(with_code(settings.config, os.environ))
            _silence_statistics(config)
            hide_pandas(config)
            loaded = LoadedHost(config, settings) if config.hosts else load_job(config, settings)
            check_job = partial(admit, may_create_ledger=os.environ.get(NEW_LEDGER_VARIABLE) == "1")
            if not isinstance(loaded, LoadedHost):
                check_job(loaded)
                prepare_server(loaded)
            elif config.training or (config.privacy and config.privacy.differential):
                loaded.clients.call(config.index, check_job)  # the host's first client stands for all
            if UNREAD_DRAFT_VARIABLE in os.environ:
                if isinstance(loaded, LoadedHost):
                    loaded.clients.call(config.index, lambda first: refuse_unread_draft(first.trainer))
                else:
                    refuse_unread_draft(loaded.trainer)
    except ClientError as error:
        if raised := raised_by_user(error):
            _log.info("traceback of the error:", exc_info=raised)
        _die(_for_status(with_dockerfile(error, settings.config), settings.config), EXIT_FATAL)
    has_served = False
    try:
        has_served = serve(settings, loaded, listening, recorder)
    except Exception:  # noqa: BLE001 - logged
        _log.exception("the server failed")
    exit_now(settings.stopped_exit_code if has_served else EXIT_FATAL)  # without waiting for a running training


def _silence_statistics(config: ClientConfig) -> None:
    """Keep exact figures out of a pod's log, which the job's owner reads, if noise is meant to hide the rows."""
    if differential(config.privacy, PrivacyUnit.RECORD):
        logging.getLogger(LOGGER_OF_STATISTICS).setLevel(logging.ERROR)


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


def _die(error: ClientError, code: int) -> NoReturn:
    leave_termination(os.environ, error.reason, explained(error))
    exit_now(code)
