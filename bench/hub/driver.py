"""A real hub process, and the requests of its coordinator and of agents."""

import secrets
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

import aiohttp
from pydantic import BaseModel

from bench.harness.children import Child, free_port, server
from fedjob_protocol._codes.routes import TOKEN_HEADER, __version__
from fedjob_protocol._federation import routes
from fedjob_protocol._federation.admin_api import Announcement, JobView, Upstream
from fedjob_protocol._federation.catalogue import SiteOffer
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._federation.jobs import Decision, Verdict
from fedjob_protocol._federation.keys import join_statement, login_statement
from fedjob_protocol._federation.site_api import (
    AgentPoll,
    Challenge,
    ChallengeRequest,
    Invitation,
    Join,
    Login,
    Notice,
    Session,
)
from fedjob_protocol._messages.registration import POLL_SECONDS
from fedjob_protocol._privacy.credentials import TOKEN_VARIABLE
from fedjob_protocol._privacy.identities import IdentityKey
from fedjob_protocol._privacy.tls import trusting

SITE: Final = "north"
ANALYSIS: Final = {
    "config": {
        "jobName": "bench",
        "jobUid": "bench",
        "name": SITE,
        "group": "sites",
        "index": 0,
        "seed": 0,
        "model": {"name": "logistic"},
        "data": {"name": "patients"},
    },
    "sites": [SITE],
    "minSites": 1,
    "rounds": 1,
    "training": {"epochs": 1, "batchSize": 1, "learningRate": 0.1, "seed": 0},
    "strategy": "FedAvg",
    "weighting": "Uniform",
}


class Hub:
    """The calls to both ports of a hub. A site is known by its credential."""

    def __init__(self, child: Child, url: str, session: aiohttp.ClientSession) -> None:
        self.child, self.url, self._session = child, url, session

    async def join(self, site: str) -> str:
        """Invite a site, join and log in; return its credential."""
        raw = await self._call("POST", self.child.url + routes.INVITATION_PATH.format(site=site))
        invited, key = Invitation.model_validate_json(raw), IdentityKey(secrets.token_bytes(32))
        raw = await self._call("POST", self.url + routes.CHALLENGE_PATH, ChallengeRequest(nonce=secrets.token_hex()))
        challenge = Challenge.model_validate_json(raw).challenge
        signature = key.sign(join_statement(invited.hub.id, site, invited.secret))
        join = Join(site=site, secret=invited.secret, key=key.public, signature=signature)
        await self._call("POST", self.url + routes.JOIN_PATH, join)
        login = Login(site=site, challenge=challenge, signature=key.sign(login_statement(invited.hub, site, challenge)))
        return Session.model_validate_json(await self._call("POST", self.url + routes.LOGIN_PATH, login)).credential

    async def admit(self, uid: str, credential: str, url: str, authority: str | None = None) -> str:
        """Announce a job with the aggregator at a URL, and approve it as `SITE`; return the member's pass."""
        await self._call("PUT", self.url + routes.OFFER_PATH, SiteOffer(), credential)
        upstream = Upstream(url=url, authority=authority, tokens={SITE: secrets.token_hex()})
        analysis = JobScope.model_validate(ANALYSIS)
        analysis = analysis.model_copy(update={"config": analysis.config.model_copy(update={"job_uid": uid})})
        job = Announcement(term=1, analysis=analysis, aggregator=upstream)
        view = JobView.model_validate_json(
            await self._call("PUT", self.child.url + routes.JOB_PATH.format(job=uid), job)
        )
        decision = Decision(verdict=Verdict.APPROVED, analysis=view.analysis, keys=view.keys)
        notice = await self._poll(credential, None, {uid: decision})
        return next(job.member_pass for job in notice.jobs if job.uid == uid and job.member_pass)

    async def idle(self, credential: str) -> None:
        """Poll as an agent without jobs does."""
        notice = None
        while True:
            notice = await self._poll(credential, notice, {})

    async def _poll(self, credential: str, last: Notice | None, decisions: dict[str, Decision]) -> Notice:
        poll = AgentPoll(boot_id="bench", version=__version__, seen=last.tag if last else None, decisions=decisions)
        url = f"{self.url}{routes.POLL_PATH}?wait={POLL_SECONDS:g}"
        return Notice.model_validate_json(await self._call("PUT", url, poll, credential))

    async def _call(self, method: str, url: str, message: BaseModel | None = None, credential: str = "") -> bytes:
        body = message.model_dump_json(by_alias=True) if message else None
        async with self._session.request(method, url, data=body, headers={routes.SITE_HEADER: credential}) as response:
            if not response.ok:
                raise RuntimeError(f"{method} {url}: {response.status}: {await response.text()}")
            return await response.read()


def certificate(folder: Path) -> Path:
    """Write a certificate for loopback, and beside it the key with the suffix ``.key``."""
    file = folder / "server.pem"
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=bench"
    extensions = "-addext subjectAltName=IP:127.0.0.1 -addext keyUsage=digitalSignature,keyCertSign"
    files = ["-keyout", str(file.with_suffix(".key")), "-out", str(file)]
    subprocess.run([*command.split(), *extensions.split(), *files], check=True, capture_output=True)
    return file


def with_tls(folder: Path, file: Path) -> list[str]:
    """Return the options of a hub or an aggregator with this folder and certificate."""
    return ["--dir", str(folder), "--tls-cert", str(file), "--tls-key", str(file.with_suffix(".key"))]


@asynccontextmanager
async def running_hub(folder: Path, file: Path) -> AsyncIterator[Hub]:
    """Run a hub with a certificate on an empty folder."""
    url, token = f"https://127.0.0.1:{free_port()}", secrets.token_hex()
    arguments = ["-P", "-m", "fedjob_aggregator", "hub", "--name", "bench", "--url", url, "--lease-seconds", "3600"]
    arguments += with_tls(folder, file)
    with server(arguments, folder.with_suffix(".log"), environment={TOKEN_VARIABLE: token}) as child:
        connector = aiohttp.TCPConnector(limit=0, ssl=trusting(file.read_text(encoding="ascii")))  # noqa: ASYNC240
        async with aiohttp.ClientSession(connector=connector, headers={TOKEN_HEADER: token}) as session:
            yield Hub(child, url, session)
