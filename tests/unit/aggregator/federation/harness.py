"""A real hub in the test's event loop, with a clock that the test moves, and sites that speak its protocol."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace
from datetime import timedelta

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from pydantic import BaseModel

from fedjob_aggregator._federation.server import HubServer
from fedjob_aggregator._federation.settings import HubSettings
from fedjob_aggregator._federation.state import Timing
from fedjob_protocol._codes.errors import ErrorCode, ProblemDetails, Refusal
from fedjob_protocol._federation import routes
from fedjob_protocol._federation.admin_api import Announcement, FederationView, HubAccess, JobView
from fedjob_protocol._federation.catalogue import SiteOffer
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._federation.jobs import Decision
from fedjob_protocol._federation.keys import (
    KeyList,
    Succession,
    challenge_statement,
    join_statement,
    login_statement,
    succession_statement,
)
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
from fedjob_protocol._privacy.identities import IdentityKey, is_signed_by
from fedjob_protocol._privacy.tls import trusting
from fedjob_protocol._runtime.process import utc_now
from tests.support.tcp_ports import free_port
from tests.support.waiting import async_wait_until

NONCE = "a-nonce-of-the-test"


def refused(pattern):
    return pytest.raises(Refusal, match=pattern)


def analysis(*sites, privacy=None, **changes):
    config = {"jobUid": "uid", "jobName": "study", "name": sites[0], "privacy": privacy}
    config |= {"model": {"name": "logistic"}, "data": {"name": "patients"}}
    fields = {"config": config, "sites": sites, "min_sites": len(sites), "rounds": 3, "strategy": "FedAvg"}
    training = {"epochs": 1, "batchSize": 8, "learningRate": 0.1}
    return JobScope.model_validate(fields | {"training": training, "weighting": "Uniform"} | changes)


async def call(method, url, body=None, kind=None, **options):
    """Make a request on a new connection; raise its refusal."""
    data = body.model_dump_json(by_alias=True) if isinstance(body, BaseModel) else body
    async with aiohttp.request(method, url, data=data, **options) as response:
        raw = await response.read()
    if not response.ok:
        problem = ProblemDetails.model_validate_json(raw)
        raise Refusal(ErrorCode(problem.code), problem.detail)
    return kind.model_validate_json(raw) if kind else raw


@asynccontextmanager
async def answering(content):
    """Stand in for an aggregator that answers with a function of the token; yield its URL."""

    async def handle(request):
        return web.Response(body=content(request.headers.get("Fedjob-Token")))

    async with RawTestServer(handle) as server:
        yield f"http://127.0.0.1:{server.port}"


class Hub:
    def __init__(self, folder, root="http://127.0.0.1", **options):
        self.folder, self.seconds, self.began = folder, 0.0, utc_now()
        self.settings = HubSettings(folder=folder, name="heart", url=f"{root}:{free_port()}", **options)

    async def start(self, **changes):
        self.settings, ready = replace(self.settings, **changes), asyncio.Event()
        timing = Timing(clock=lambda: self.seconds, wall_clock=lambda: self.began + timedelta(seconds=self.seconds))
        self.server = HubServer(self.settings, {}, lambda _: ready.set(), timing)
        self.serving = asyncio.create_task(self.server.http.serve([self.server.admin_socket]))
        await asyncio.wait_for(ready.wait(), 60)
        self.access = HubAccess.model_validate_json((self.folder / "access.json").read_bytes())
        return self

    async def stop(self, *_):
        self.server.http.should_exit = True
        await self.serving
        self.server.close()

    __aenter__, __aexit__ = start, stop

    async def restart(self, **changes):
        """Start again with only what was stored before the stop, as after a kill."""
        stored = (self.folder / "hub.json").read_bytes()
        await self.stop()
        (self.folder / "hub.json").write_bytes(stored)
        await self.start(**changes)

    def advance(self, **duration):
        self.seconds += timedelta(**duration).total_seconds()
        self.server.tick()

    def files(self):
        return {
            file: (file.stat().st_mtime_ns, file.read_bytes()) for file in self.folder.rglob("[!.]*") if file.is_file()
        }

    async def call(self, method, path, body=None, kind=None):
        return await call(method, self.access.url + path, body, kind, headers={"Fedjob-Token": self.access.token})

    async def view(self):
        return await self.call("GET", routes.FEDERATION_PATH, kind=FederationView)

    async def states(self):
        return {site.name: site.state for site in (await self.view()).sites}

    async def verdicts(self):
        return [site.verdict for site in (await self.view()).jobs[0].sites]

    async def invite(self, name, key=None):
        return Site(self, await self.call("POST", f"/v1/sites/{name}/invitation", kind=Invitation), key or name)

    async def sites(self, *names):
        return [await (await self.invite(name)).enrol() for name in names]

    async def announce(self, asked, uid="one", *, seen=None, term=1, **fields):
        path = f"/v1/jobs/{uid}" + (f"?wait=60&seen={seen}" if seen else "")
        return await self.call("PUT", path, Announcement(term=term, analysis=asked, **fields), JobView)


class Site:
    def __init__(self, hub, invitation, key):
        self.hub, self.invitation, self.name, self.known = hub, invitation, invitation.site, invitation.hub
        self.key, self.credential, self.max_jobs = IdentityKey(key.encode()), "", None

    async def call(self, method, path, body=None, kind=None, *, shown=None, **headers):
        trust = {"ssl": trusting(self.known.authority)} if self.known.authority else {}
        headers[routes.SITE_HEADER] = shown or self.credential
        return await call(method, self.known.url + path, body, kind, headers=headers, **trust)

    async def join(self):
        secret = self.invitation.secret
        signature = self.key.sign(join_statement(self.known.id, self.name, secret))
        await self.call(
            "POST", routes.JOIN_PATH, Join(site=self.name, secret=secret, key=self.key.public, signature=signature)
        )

    async def signed_challenge(self):
        got = await self.call("POST", routes.CHALLENGE_PATH, ChallengeRequest(nonce=NONCE), Challenge)
        self.known = self.known.followed(got.history)
        assert is_signed_by(self.known.key, challenge_statement(self.known.id, NONCE, got.challenge), got.signature)
        signature = self.key.sign(login_statement(self.known, self.name, got.challenge))
        return Login(site=self.name, challenge=got.challenge, signature=signature)

    async def login(self, login=None):
        session = await self.call("POST", routes.LOGIN_PATH, login or await self.signed_challenge(), Session)
        self.credential = session.credential

    async def enrol(self):
        await self.join()
        await self.login()
        await self.offer()
        return self

    async def offer(self, **fields):
        await self.call("PUT", routes.OFFER_PATH, SiteOffer(**fields))

    async def keys(self):
        return await self.call("GET", routes.KEYS_PATH, kind=KeyList)

    async def change_key(self, secret):
        old, new = self.key, IdentityKey(secret.encode())
        statement = succession_statement(self.known.id, self.name, old.public, new.public)
        change = Succession(old=old.public, new=new.public, signature=old.sign(statement), proof=new.sign(statement))
        await self.call("PUT", routes.KEY_PATH, change)
        return new

    async def poll(self, boot_id="boot", **fields):
        poll = AgentPoll(boot_id=boot_id, version="0.3.0", max_jobs=self.max_jobs, **fields)
        return await self.call("PUT", f"{routes.POLL_PATH}?wait=25", poll, Notice)

    async def waiting(self):
        """Return the task of a poll that the hub holds open."""
        task = asyncio.create_task(self.poll(seen=(await self.poll()).tag))
        presence = self.hub.server.state.presence[self.name]
        before = presence.polls
        await async_wait_until(lambda: presence.polls > before, "the poll")
        return task

    async def job(self, uid="one"):
        return next(job for job in (await self.poll()).jobs if job.uid == uid)

    async def decide(self, verdict="Approved", uid="one", **fields):
        job = await self.job(uid)
        await self.poll(decisions={uid: Decision(verdict=verdict, analysis=job.analysis, keys=job.keys, **fields)})
        return await self.job(uid)

    async def file(self, name, **headers):
        return await self.call("GET", f"/v1/site/jobs/one/files/{name}", **headers)
