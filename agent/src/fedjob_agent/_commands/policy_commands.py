"""The commands of ``fedjob-client`` that need no federation: check a manifest, manage ledgers, and print the key.

NumPy reads its number of threads when it is imported, so a command prepares the environment before it imports its work.
"""

import os
from typing import Annotated

from cyclopts import App
from cyclopts.types import Directory, ExistingFile

from fedjob_agent._commands.site_options import LedgerOptions, SiteOptions
from fedjob_agent._dialog.exits import reporting
from fedjob_agent._dialog.options import state_dir_of
from fedjob_agent._policy.manifest import UnlistedError, decisions
from fedjob_client._policy.job_policy import need_of_agent
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import ClientError, explained
from fedjob_client.settings import prepare_environment, state_folder
from fedjob_protocol._codes.routes import MEMBER_PORT
from fedjob_protocol._privacy.accountant import ORDERS
from fedjob_protocol._runtime.options import Port, between
from fedjob_protocol.config import ClientConfig


def add_commands(app: App) -> None:
    """Add the commands to ``fedjob-client``."""
    ledger = App(
        name="ledger",
        help="Manage the ledgers that record this site's spent privacy budget (require.recordPrivacy).",
        help_epilogue="",
    )
    ledger.command(create_ledger, name="create")
    ledger.command(show_ledgers, name="show")
    app.command(check, help_epilogue="")
    app.command(ledger)
    app.command(key, help_epilogue="")


def check(
    manifest: ExistingFile, /, *, policy: SiteOptions = SiteOptions(), ledgers: LedgerOptions = LedgerOptions()
) -> int:
    """Check whether this site would accept the job in a manifest, and show what it would send.

    Exit code 1 means that the site would refuse the job, or that a file is invalid. To find misspelt fields, use fedjob
    check.
    """
    prepare_environment(os.environ)
    from fedjob_agent._approval.trial import policy_to_check
    from fedjob_agent._checks.member import disclosures
    from fedjob_client._secure.job import check_own_key

    has_problem = False
    with reporting():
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
    return int(has_problem)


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
    from fedjob_agent._checks.ledgers import created

    with reporting():
        print(created(_policy(policy, ledgers), name, ledgers.folder(), order))


def show_ledgers(*, policy: SiteOptions = SiteOptions(), ledgers: LedgerOptions = LedgerOptions()) -> None:
    """Show each dataset's spent budget, by job. Exit code 1 means that a ledger cannot be used."""
    from fedjob_agent._checks.ledgers import shown

    with reporting():
        for line in shown(_policy(policy, ledgers), ledgers.folder()):
            print(line)


def key(*, state_dir: Directory | None = None, port: Port = MEMBER_PORT) -> None:
    """Print this site's public key for secure aggregation; create it if there is none.

    Send the key to the other sites directly, not through the server.

    Args:
        state_dir: The client's state directory, which keeps the private key. [default: one per user and port]
        port: The client's port, which selects the default directory.
    """
    prepare_environment(os.environ)
    from fedjob_client._secure.job import site_identity

    with reporting():
        print(site_identity(state_dir_of(state_dir, port)).public)


def _policy(options: SiteOptions, where: LedgerOptions) -> SitePolicy:
    """Return the policy of the options; without any, that of the folder's agent, if it has one."""
    from fedjob_agent._state.folder import AgentFolder

    state = where.state_dir or state_folder(os.environ, where.port)
    has_no_options = options == SiteOptions()
    if has_no_options and state:
        folder = AgentFolder(state)
        if os.path.isfile(folder.enrolment_file):  # noqa: PTH113 - never raises
            return folder.policy()
    return options.read()
