"""A site's member with a real aggregator, whose training pods are processes on loopback. The test is the operator."""

import os
import secrets
import subprocess
import sys
import tempfile
import time
from contextlib import asynccontextmanager, chdir
from dataclasses import dataclass, field
from unittest import mock

from fedjob_agent._member import pod_loading
from fedjob_agent._pods.launcher import Ending, PodLink
from fedjob_client._pods import link
from fedjob_client._policy.pod_settings import PODS_VARIABLE, PodSettings
from fedjob_protocol._runtime.link import LinkError
from tests.support.bundles import digest_of, pack
from tests.support.waiting import async_wait_until
from tests.unit.agent.approval.hospital import Hospital, an_analysis
from tests.unit.agent.approval.member import as_json, member_for
from tests.unit.agent.approval.test_member import inputs

MODULE = "sent_to_site"
TRAINER = """
import os
import numpy as np
from fedjob_client.trainer import Update

class Trainer:
    def __init__(self, context):
        self.data = context.load_data()
        self.num_examples = len(self.data.train)
        self.speed = 0
    def init(self, seed):
        return dict(w=np.zeros(self.data.train.x.shape[1], np.float32), head=np.ones(2, np.float32))
    def train(self, params, config):
        self.speed = self.speed / 2 + self.data.train.x[config.round] + np.random.rand()
        trained = dict(w=params["w"] + self.speed, head=params["head"] * 1.5)
        return Update(params=trained, num_examples=self.num_examples, metrics=dict(loss=1.0, age=77.0))
    def evaluate(self, params, config):
        return dict(loss=float(params["w"].sum() + params["head"].sum()), age=77.0)
"""


@dataclass
class Processes:
    """A launcher. Each pod is a new process with an empty folder and its own address."""

    folder: object
    started: int = 0
    wait: object = None
    """Holds the next pod up while it is set."""
    blames: Ending | None = None
    process: subprocess.Popen | None = field(default=None, repr=False)

    def connect(self, watch):
        while self.wait:
            watch(self.wait)
            time.sleep(0.01)
        keys, host = link.LinkKeys.new(), f"127.{secrets.randbelow(250) + 1}.{secrets.randbelow(250)}.9"
        own = {link.HOST_VARIABLE: host, "FEDJOB_STATE_DIR": tempfile.mkdtemp(dir=self.folder), "PYTHONHASHSEED": "0"}
        self.process = subprocess.Popen([sys.executable, "-P", "-m", link.PROGRAM], env=own | keys.pod_variables())
        self.started += 1
        while self.process.poll() is None:
            try:
                return [PodLink(link.dial(host, link.TRAINER_PORT, keys), host)]
            except LinkError:
                time.sleep(0.02)
        raise AssertionError("the pod's program has ended before it listened")

    def ending(self):
        return self.blames or (Ending.REMOVED if self.process.wait() == 143 else Ending.CRASHED)

    def end(self):
        if self.process:
            self.process.kill()
            self.process.wait()
        self.process = None


@dataclass
class Job:
    site: Hospital
    member: object
    pods: Processes
    base: dict | None = None
    record: dict | None = None

    async def round(self, number, **opening):
        """Return why the round has failed at the site; otherwise it is committed."""
        member, analysis = self.member, self.site.mandate.analysis
        task = member.round(number, self.base)
        task["destination"]["attempt"] = opening.get("attempt", 1)
        if number == 0:
            task["preparation"] = as_json(inputs("age"))
        else:
            task["config"] = as_json(analysis.training) | task["config"]
            task["sumRule"] = {"scaleBits": 30, "weighting": analysis.weighting, "participants": 1}
        opening["updateType"] = analysis.training.update_type
        if privacy := analysis.config.privacy:
            opening["privacy"] = as_json(privacy)
        if algorithm := analysis.config.algorithm:
            opening["strategy"] = as_json(algorithm)
        status, answer, _ = await member.api.open(number, clients=1, maxModelBytes=1 << 20, **opening)
        assert status == 200, answer
        if problem := await member.refusal(task):
            return problem
        self.record = (await member.api.wait(number))["record"]
        self.base = await member.api.base()
        return None

    async def evaluation(self):
        assert await self.member.refusal(self.member.evaluation(self.base)) is None
        return self.member.last["answers"]["0"]["value"]

    async def results(self, rounds=3, *, awaits_idle=False):
        """Return the digest and the evaluation of each round."""
        assert await self.member.take() is None
        results = []
        for number in range(rounds + 1):
            await async_wait_until(lambda: not (awaits_idle and self.pods.process), "the idle pod to be deleted")
            assert await self.round(number) is None
            await async_wait_until(lambda: not (awaits_idle and self.pods.process), "the idle pod to be deleted")
            results.append((self.base["digest"], await self.evaluation() | {"seconds": None}))
        return results


@asynccontextmanager
async def job_at(folder, code=TRAINER, *, pods=True, idle_seconds=None, policy=None, packages=None, **changes):
    """Approve a job that brings ``code``; with ``None``, it has a built-in model."""
    folder.mkdir(exist_ok=True)
    (settings := folder / "pods.json").write_text(
        PodSettings(image="site", idle_seconds=idle_seconds).model_dump_json()
    )
    launcher, announced = Processes(folder), {}
    if code:
        announced["archive"] = pack({f"{MODULE}.py": code.encode()} | (packages or {}))
        changes = {"trainer": f"{MODULE}:Trainer", "code": digest_of(announced["archive"])} | changes
    with (
        mock.patch.dict(os.environ, {PODS_VARIABLE: str(settings) if pods else ""}),
        mock.patch.object(pod_loading, "launcher_for", return_value=launcher),
        mock.patch.object(sys, "path", [*sys.path]),
        chdir(folder),
    ):
        site = Hospital(folder / "north", code="Ask", **policy or {})
        try:
            analysis = an_analysis(evaluates=True, evaluates_initial_model=True, **changes)
            async with member_for(site, analysis, **announced) as member:
                yield Job(site, member, launcher)
            assert launcher.process is None
            assert not pods or MODULE not in sys.modules
        finally:
            launcher.end()
            sys.modules.pop(MODULE, None)
