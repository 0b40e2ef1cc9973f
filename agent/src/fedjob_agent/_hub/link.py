"""A site's connection to its federation's hub: verify the hub, follow its changes of key or address, and log in.

Each side proves its key by signing the other's random challenge, the hub first. The site's enrolment has the hub's
identity, and a new identity counts only if the previous key has signed it.
"""

import asyncio
import logging
import secrets
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from functools import partial
from typing import Final, NamedTuple

import aiohttp
from pydantic import BaseModel

from fedjob_agent._dialog.exits import DismissedError
from fedjob_agent._hub.transport import (
    MAX_ANSWER_BYTES,
    HubError,
    Route,
    get_range,
    open_session,
    parsed,
    request,
    route_of,
)
from fedjob_agent._state.folder import AgentFolder, Enrolment, write_record
from fedjob_agent._state.own_key import OwnKey
from fedjob_protocol._codes.errors import ErrorCode
from fedjob_protocol._federation import routes
from fedjob_protocol._federation.keys import HubIdentity, challenge_statement, login_statement
from fedjob_protocol._federation.site_api import Challenge, ChallengeRequest, Login, Session
from fedjob_protocol._privacy.identities import IdentityKey, is_signed_by
from fedjob_protocol._transfer.download import RangeDownload
from fedjob_protocol._transfer.errors import TransferError

MAX_MOVES: Final = 5
"""The most changes of the hub's identity that one greeting follows."""
NOT_ACCEPTED: Final = frozenset({ErrorCode.BAD_TOKEN, ErrorCode.FORBIDDEN})

_log = logging.getLogger("fedjob_client.agent")


class _LoggedIn(NamedTuple):
    enrolment: Enrolment
    route: Route
    credential: str


async def greet(session: aiohttp.ClientSession, enrolment: Enrolment) -> tuple[Enrolment, str]:
    """Let the hub prove its key; return the enrolment with its newest identity, and its challenge.

    Only a random number is sent. A new address counts once the hub answers there, so a mistyped one loses no site.
    """
    for _ in range(MAX_MOVES):
        known = enrolment.hub
        asked = ChallengeRequest(nonce=secrets.token_hex(16))
        answer = parsed(Challenge, await request(session, route_of(enrolment), "POST", routes.CHALLENGE_PATH, asked))
        hub = known.followed(answer.history)  # the newest identity that a chain of signatures leads to
        if not is_signed_by(hub.key, challenge_statement(hub.id, asked.nonce, answer.challenge), answer.signature):
            problem = f"{known.url} does not have the key of the hub of {known.federation}"
            raise HubError(f"{problem}; if the hub was set up anew or the invitation is damaged, ask for a new one")
        if hub == known:
            return enrolment, answer.challenge
        drops_encryption = known.url.startswith("https://") and hub.url.startswith("http://")
        if drops_encryption and not enrolment.insecure:
            raise HubError(f"the hub has moved to {hub.url}, which has no encryption; `join --insecure` allows that")
        enrolment = enrolment.model_copy(update={"hub": hub})
    raise HubError("the hub keeps changing its identity; tell the coordinator")


async def log_in(session: aiohttp.ClientSession, enrolment: Enrolment, key: IdentityKey) -> tuple[Enrolment, str]:
    """Return the enrolment with the hub's newest identity, and a credential."""
    enrolment, challenge = await greet(session, enrolment)
    signature = key.sign(login_statement(enrolment.hub, enrolment.site, challenge))
    login = Login(site=enrolment.site, challenge=challenge, signature=signature)
    answer = await request(session, route_of(enrolment), "POST", routes.LOGIN_PATH, login)
    return enrolment, parsed(Session, answer).credential


class HubLink:
    """Sends the requests of a site that has joined, and logs in whenever that is needed."""

    def __init__(self, folder: AgentFolder, session: aiohttp.ClientSession) -> None:
        self.folder = folder
        self._session = session
        self._login: _LoggedIn | None = None
        self._logging_in = asyncio.Lock()

    async def send(
        self,
        method: str,
        path: str,
        message: BaseModel | None = None,
        *,
        headers: Mapping[str, str] | None = None,
        most: int = MAX_ANSWER_BYTES,
    ) -> bytes:
        """Send a request, and return its answer of at ``most`` so many bytes.

        If the hub refuses the credential, log in again and repeat the request once. Raises `HubError`,
        `DismissedError` or `SettingsError`.
        """

        async def once() -> bytes:
            route, credential = await self.connect()
            signed = {**(headers or {}), routes.SITE_HEADER: credential}
            return await request(self._session, route, method, path, message, headers=signed, most=most)

        await self.connect()  # outside the `try`, so that a refused login is not repeated
        try:
            return await once()
        except HubError as error:
            is_credential_refused = error.code in NOT_ACCEPTED
            has_lost_contact = error.code is None  # another program may have the hub's address afterwards
            if is_credential_refused or has_lost_contact:
                self.log_out()
            if not is_credential_refused:
                raise
        return await once()

    async def fetch(self, path: str, download: RangeDownload) -> None:
        """Run the download of a file. Raises as `send` does; after an error, the next request logs in again."""
        route, credential = await self.connect()
        try:
            await download.fetch(partial(get_range, self._session, route, path, credential))
        except TransferError as error:
            self.log_out()
            raise HubError(error.message, error.code) from error

    def log_out(self) -> None:
        """Let the next request verify the hub and log in again."""
        self._login = None

    async def connect(self) -> tuple[Route, str]:
        """Log in unless that is done; return the way to the hub, and the credential."""
        async with self._logging_in:
            if self._login is None or self._login.enrolment != self.folder.enrolment():
                self._login = await self._log_in()
            return self._login.route, self._login.credential

    async def _log_in(self) -> _LoggedIn:
        """Try the site's key, and then its successor: after an interrupted change, the hub may have either."""
        folder = self.folder
        site_key = OwnKey(self.folder)
        known = folder.enrolment()
        keys = site_key.candidates()
        refusals = []
        for key in keys.values():
            try:
                enrolment, credential = await log_in(self._session, known, key)
            except HubError as error:
                if error.code not in NOT_ACCEPTED:
                    raise
                refusals.append(error)
                continue
            with folder.locked():
                site_key.settle(key.public)  # if this is the successor, it replaces the old key
                self._store_identity(known.hub, enrolment.hub)
            return _LoggedIn(enrolment, route_of(enrolment), credential)
        is_key_changing = folder.joining_file.exists() or site_key.candidates().keys() != keys.keys()
        if is_key_changing:
            raise HubError(f"the site's key is being changed; if this lasts, run `{folder.command('join')}`")
        if transient := [error for error in refusals if error.code != ErrorCode.FORBIDDEN]:
            raise transient[0]
        problem = f"the federation {known.hub.federation} does not accept this site any more ({refusals[0]})"
        raise DismissedError(f"{problem}; with a new invitation, run `{folder.command('join INVITATION')}`")

    def _store_identity(self, known: HubIdentity, hub: HubIdentity) -> None:
        """Store the hub's new identity, unless another process has replaced the ``known`` one meanwhile."""
        if hub == known:
            return
        stored = self.folder.enrolment()
        if stored.hub == known:
            self.folder.check_room()
            self.folder.audit("federation", told={"event": "hub", "number": hub.number, "url": hub.url, "key": hub.key})
            write_record(self.folder.enrolment_file, stored.model_copy(update={"hub": hub}))
            _log.info("the hub has a new identity, signed by its old key: number %d at %s", hub.number, hub.url)


@asynccontextmanager
async def open_link(folder: AgentFolder) -> AsyncIterator[HubLink]:
    """Yield a link with a session of its own."""
    async with open_session() as session:
        yield HubLink(folder, session)


def check_membership(folder: AgentFolder) -> None:
    """Raise `DismissedError` if the site has left."""
    if folder.enrolment().has_left:
        remedy = f"to return, ask for a new invitation and run `{folder.command('join INVITATION')}`"
        raise DismissedError(f"this site has left the federation {folder.hub.federation}; {remedy}")
