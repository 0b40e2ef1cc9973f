"""Replace a site's key, and leave the federation: the work of ``fedjob-client rotate`` and ``leave``.

The old key signs the new one, so the other sites need not confirm it again. Both commands store their intent before
they tell the hub, and can be repeated after a crash.
"""

import asyncio
from contextlib import suppress

from fedjob_agent._dialog.exits import DismissedError
from fedjob_agent._hub.key_lists import fetch_keys
from fedjob_agent._hub.link import check_membership, open_link
from fedjob_agent._hub.status_log import StatusLog
from fedjob_agent._hub.transport import HubError
from fedjob_agent._member.processes import MANDATE_FILE
from fedjob_agent._projects.desk import delete_ended
from fedjob_agent._state.folder import AgentFolder, read_record
from fedjob_agent._state.own_key import OwnKey
from fedjob_client._policy.mandate import Mandate
from fedjob_client.errors import SettingsError
from fedjob_protocol._federation import routes
from fedjob_protocol._federation.keys import Succession, succession_statement


async def rotate_key(folder: AgentFolder, *, is_forced: bool = False) -> str:
    """Replace the site's key by one that it signs; return the new public key."""
    check_membership(folder)
    if not is_forced:
        _check_unused(folder)
    site_key = OwnKey(folder)
    async with open_link(folder) as link:
        await link.connect()  # finishes an earlier change that has reached the hub
        with folder.locked():
            old, *_ = site_key.candidates().values()  # the current key, and the successor of an interrupted change
            new = site_key.successor()
        statement = succession_statement(folder.hub.id, folder.site, old.public, new.public)
        change = Succession(old=old.public, new=new.public, signature=old.sign(statement), proof=new.sign(statement))
        folder.audit("federation", told={"event": "rotate", "old": old.public, "new": new.public})
        await link.send("PUT", routes.KEY_PATH, change)
        with folder.locked():
            site_key.settle(new.public)  # the hub has the new key, so it replaces the old one on the disk
        with suppress(HubError):  # the agent fetches it too
            await fetch_keys(link)
    return new.public


def _check_unused(folder: AgentFolder) -> None:
    """Raise `SettingsError` if the policy or an unfinished job needs the current key."""
    if folder.policy().require.secure_aggregation is not None:
        remedy = "add --force, and then list the new key in the policies of all parties"
        raise SettingsError(f"{folder.policy_file} lists this key in require.secureAggregation.parties; {remedy}")
    public_keys = {*OwnKey(folder).candidates()}
    # A job has this file, with the keys of its parties, from its start at the site until its end.
    for file in sorted(folder.jobs.glob(f"*/{MANDATE_FILE}")):
        mandate = read_record(file, Mandate)
        if mandate and mandate.rule and mandate.rule.parties.get(folder.site) in public_keys:
            problem = f"job {file.parent.name[:8]} has not ended, and its secure aggregation needs the current key"
            raise SettingsError(
                f"{problem}; wait for its end (`{folder.command('jobs')}`), or give up a paused one with --force"
            )


async def leave_federation(folder: AgentFolder) -> None:
    """Stop the agent, and then tell the hub: withdrawing must not depend on it."""
    folder.amend(has_left=True)  # the agent watches for this
    folder.audit("federation", told={"event": "leave"})
    await asyncio.to_thread(delete_ended, folder, StatusLog())
    try:
        with suppress(DismissedError):  # the hub has removed the site already
            async with open_link(folder) as link:
                await link.send("DELETE", routes.POLL_PATH)
    except HubError as error:
        remedy = f"run `{folder.command('leave')}` again later, or ask the coordinator to remove the site"
        raise HubError(f"this site has left, but the hub does not know it ({error}); {remedy}") from error
