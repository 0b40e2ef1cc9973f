"""A researcher's connection to a federation's hub: verify the hub, follow its changes of key or address, and log in.

Each side proves its key by signing the other's random challenge, the hub first. A new identity of the hub counts only
if its previous key has signed it. The messages are those of sites, with the researcher's name as ``site``.
"""

import secrets
from pathlib import Path
from typing import Final

from fedjob._errors import FedjobError
from fedjob._federation.credentials import ResearcherCredentials, read_credentials, write_credentials
from fedjob._federation.hub import as_body, parsed_answer
from fedjob._federation.public_port import LOGGED_OUT, PublicPort
from fedjob_protocol._federation import routes
from fedjob_protocol._federation.keys import challenge_statement, login_statement
from fedjob_protocol._federation.site_api import Challenge, ChallengeRequest, Login, Session
from fedjob_protocol._privacy.identities import is_signed_by

MAX_MOVES: Final = 5
"""The most changes of the hub's identity that one greeting follows."""


def greet(credentials: ResearcherCredentials) -> tuple[ResearcherCredentials, PublicPort, str]:
    """Let the hub prove its key; return the credentials with its newest identity, its port, and its challenge.

    Only a random number is sent, and a new address counts once the hub answers there.
    """
    for _ in range(MAX_MOVES):
        known = credentials.hub
        port = PublicPort(credentials)
        asked = ChallengeRequest(nonce=secrets.token_hex(16))
        answer = parsed_answer(Challenge, port.send("POST", routes.CHALLENGE_PATH, as_body(asked)), known.federation)
        hub = known.followed(answer.history)
        if not is_signed_by(hub.key, challenge_statement(hub.id, asked.nonce, answer.challenge), answer.signature):
            problem = f"{known.url} does not have the key of the hub of {known.federation}"
            raise FedjobError(f"{problem}; if the hub was set up anew or the invitation is damaged, ask for a new one")
        if hub == known:
            return credentials, port, answer.challenge
        credentials = credentials.model_copy(update={"hub": hub})
    raise FedjobError("the hub keeps changing its identity; tell the coordinator")


class ResearcherLink:
    """Sends requests with the credentials in a file, and logs in whenever that is needed."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self.credentials = read_credentials(file)
        self._session: tuple[PublicPort, str] | None = None

    def request(self, method: str, path: str, body: bytes | None, /) -> bytes:
        """Return the body of a successful answer, or raise `FedjobError`. ``path`` is the coordinator's."""
        path = routes.researcher_path(path)
        if session := self._session:
            port, credential = session
            try:
                return port.send(method, path, body, credential)
            except FedjobError as error:
                self._session = None  # after a lost contact, another program may have the hub's address
                if error.reason != LOGGED_OUT:
                    raise
        port, credential = self._log_in()
        answer = port.send(method, path, body, credential)
        self._session = port, credential
        return answer

    def sign(self, statement: str) -> str:
        """Return the researcher's signature of a digest."""
        return self.credentials.key.sign(statement)

    def _log_in(self) -> tuple[PublicPort, str]:
        stored = read_credentials(self._file)  # the user may have logged in again
        self.credentials, port, challenge = greet(stored)
        if self.credentials != stored and read_credentials(self._file) == stored:
            write_credentials(self._file, self.credentials)
        hub = self.credentials.hub
        name = self.credentials.researcher
        login = Login(site=name, challenge=challenge, signature=self.sign(login_statement(hub, name, challenge)))
        answer = port.send("POST", routes.RESEARCHER_LOGIN_PATH, as_body(login))
        return port, parsed_answer(Session, answer, hub.federation).credential
