"""Real members in the test's event loop, with a real aggregator. The test is their operator."""

import json
import os
import zlib
from contextlib import AsyncExitStack, asynccontextmanager
from unittest import mock

import numpy as np

from fedjob_agent._member.mandated_service import member_service
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._program.routes import job_router
from fedjob_client._secure.job import site_identity
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client._tasks.transfer.aggregator import open_session
from fedjob_client.settings import Settings
from fedjob_client.trainer import Update
from fedjob_protocol._http.application import Application
from fedjob_protocol._numerics.seeds import training_seed
from fedjob_protocol._privacy.secure_api import Ready, seal_of
from tests.support.waiting import async_wait_until
from tests.unit.aggregator.harness import JOB, MODEL, running

SECURE = {"secureAggregation": {}}
SITES = ("north", "south", "lake")
TRAINER = f"{__name__}:Known"


def update_of(site, seed, model=MODEL, data="patients"):
    random = np.random.default_rng([zlib.crc32(f"{site}/{data}".encode()), seed])
    return {name: random.normal(size=array.shape).astype(np.float32) for name, array in model.items()}


def examples_of(site):
    return 10 ** len(site)


class Known:
    """A trainer whose update follows from its site, the name of its data, and the seed."""

    num_test_examples = 10

    def __init__(self, context):
        self._site, self._data = context.state_folder.parents[1].name, context.data.name
        self.num_examples = examples_of(self._site)
        self._features = context.load_data().train.x if context.data.path else None

    def init(self, seed):
        return MODEL

    def train(self, params, config):
        return Update(delta=update_of(self._site, config.seed, params, self._data), num_examples=self.num_examples)

    def evaluate(self, params, config):
        return {"loss": 1.0}


class Member:
    """One site's client, whose job API is called in memory, as its relay does."""

    def __init__(self, settings, session):
        self._settings, self._session = settings, session
        self._app = Application("member", [job_router], lambda *_: None, is_documented=False)
        self._start()

    def _start(self):
        self.service = member_service(self._settings, self._session, MetricsRecorder())
        self._app.state.service = self.service

    async def restart(self):
        await self.close()
        self._start()

    async def close(self):
        await self.service.close()

    async def call(self, method, path, body):
        """Return the answer's JSON, which has a ``code`` if the request is refused."""
        path, _, query = path.partition("?")
        scope = {"type": "http", "method": method, "path": path, "query_string": query.encode(), "headers": []}
        parts = []

        async def receive():
            return {"type": "http.request", "body": json.dumps(body).encode()}

        async def send(message):
            parts.append(message.get("body", b""))

        await self._app(scope, receive, send)
        return json.loads(b"".join(parts))

    async def join(self, index, **changes):
        names = {"jobUid": JOB, "jobName": "job", "index": index, "name": f"client-{index}"}
        job = {"trainer": TRAINER, "model": {"name": "own"}, "data": {"name": "patients"}, "privacy": SECURE}
        return await self.call("PUT", "/v1/job", names | job | changes)


class Server:
    """Leads members through the steps of a round. Each step takes changes, by index, that break the protocol."""

    def __init__(self, api, members):
        self.api, self.members, self.term = api, members, 1
        self._name, self._base, self._rule = {}, None, None

    async def join(self, **changes):
        for index, member in enumerate(self.members):
            assert "code" not in (answer := await member.join(index, **changes)), answer

    async def open(self, number=1, attempt=1, **changes):
        spec = {"clients": len(self.members), "attempt": attempt, "privacy": SECURE, "weighting": "Uniform"}
        status, view, _ = await self.api.open(number, term=self.term, **spec | changes)
        assert status == 200, view
        self._name = {"purpose": "Update", "round": number, "attempt": attempt}
        self._base, self._rule = await self.api.base(), view.get("sumRule")

    def task(self, index):
        number, root = self._name["round"], f"{self.api.url}/v1/rounds/{self._name['round']}"
        return {
            "jobUid": JOB,
            "round": number,
            "clients": [index],
            "origin": self._base | {"modelUrl": f"{self.api.url}/v1/models/{self._base['round']}"},
            "maskedAttempt": self._name["attempt"],
            "config": {},
            "destination": self._destination(index),
            "seeds": {index: training_seed(seed=0, round_number=number, index=index)},
            "sumRule": self._rule,
            "sumUrl": f"{root}/ready/{index}",
        }

    async def view(self, *states):
        """Wait for one of some states of the round."""

        async def reached():
            view = await self.api.get(f"/v1/rounds/{self._name['round']}")
            return view if view["state"] in states else None

        return await async_wait_until(reached, f"the round is in one of {states}")

    async def train(self, changes=None, *, indices=None):
        """Return the view in which the round has closed."""
        for index, member in zip(indices or range(len(self.members)), self.members, strict=True):
            answer = await member.call("POST", "/v1/steps", self.task(index) | (changes or {}).get(index, {}))
            assert "code" not in answer, answer
        return await self.view("Masking", "Abandoned")

    async def mask(self, roster, index):
        task = {"jobUid": JOB, "sum": self._name, "roster": roster, "destination": self._destination(index)}
        return await self.members[index].call("POST", "/v1/secure/roster", task)

    async def seeds(self, roster):
        """Let all parties mask and reveal."""
        for index in range(len(self.members)):
            assert (answer := await self.mask(roster, index)).get("isMasked"), answer
        await self.view("Unmasking")
        task = {"jobUid": JOB, "sum": self._name, "seal": seal_of(map(Ready.model_validate, roster))}
        answers = [await member.call("POST", "/v1/secure/reveal", task) for member in self.members]
        return {index: answer["seed"] for index, answer in enumerate(answers)}

    async def unmask(self, seeds):
        body = {"jobUid": JOB, **self._reference(), "seeds": seeds}
        status, answer, _ = await self.api.call("PUT", f"/v1/rounds/{self._name['round']}/seeds", json=body)
        assert status == 200, answer
        return await self.view("Committed", "Evaluated", "Abandoned")

    async def commit(self, number, **changes):
        """Run a round, and return its record."""
        await self.open(number, **changes)
        return (await self.unmask(await self.seeds((await self.train())["roster"])))["record"]

    def _destination(self, index):
        root = f"{self.api.url}/v1/rounds/{self._name['round']}"
        urls = {"uploadUrl": f"{root}/masked/{index}", "failureUrl": f"{root}/failures/{index}"}
        return {**self._reference(), "deadlineSeconds": 60, **urls}

    def _reference(self):
        return {"term": self.term, "attempt": self._name["attempt"], "bootId": "boot"}


@asynccontextmanager
async def serving(folder, *, model=MODEL, allow=None, tables=None):
    """Yield a server with round 0 and three members, which demand secure sums if ``allow`` is a list.

    ``tables`` has the text of each site's CSV file.
    """
    keys = {name: site_identity(folder / name).public for name in SITES}
    require = {} if allow is None else {"secureAggregation": {"parties": keys, "allow": allow}}

    def site(name):
        data = {}
        if tables:
            (file := folder / name / "patients.csv").write_text(tables[name], encoding="utf-8")
            data = {"patients": {"name": "csv", "path": str(file), "label": "y"}}
        return SitePolicy.model_validate({"trainers": [TRAINER], "require": require, "data": data})

    async with running(folder / "aggregator") as api, open_session(None) as session, AsyncExitStack() as stack:
        stack.enter_context(mock.patch.dict(os.environ))
        members = [
            Member(Settings(server_urls=(api.url,), state_dir=folder / name, site=site(name)), session) for name in keys
        ]
        for member in members:
            stack.push_async_callback(member.close)
        await api.initialise(model)
        server = Server(api, members)
        await server.join()
        yield server
