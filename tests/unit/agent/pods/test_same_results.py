"""A job in training pods gives the results of one in its member, whenever its pod is replaced."""

import pytest

from fedjob_agent._member import mandated_service
from fedjob_agent._pods.launcher import Ending
from fedjob_agent._policy.member_wait import MemberWait, read_wait
from fedjob_protocol.aggregator_api import StrategySettings
from fedjob_protocol.config import ClientConfig
from tests.support.waiting import async_wait_until
from tests.unit.agent.pods.site_with_pods import TRAINER, job_at
from tests.unit.aggregator.harness import JOB

SCAFFOLD = ClientConfig.naming(StrategySettings(name="Scaffold"))
RULES = {"age": {"factor": 0.5}, "arm": {"categories": ["drug", "placebo"]}, "ill": {}}
JOBS = {
    "inferred state": {},
    "personal layers": {"model": {"name": "own", "exclude": ["head"]}},
    "Scaffold": {"code": None, "strategy": "Scaffold", "policy": {"algorithms": ["Scaffold"]}, **SCAFFOLD},
    "rounded updates": {"code": TRAINER.replace("np.ones(2,", "np.ones((40, 40),"), "training": {"updateType": "Int8"}},
    "the site's rules for columns": {"policy": {"entry": {"offer": RULES}}},
    "baseline": {"code": None, "baseline": {}, "policy": {"report": {"localBaseline": True}}},
}
NOISE = {
    "differential": {"unit": "Record", "noiseMultiplier": 2, "maxEpsilon": 2.5},
    "columns": [{"name": "age", "mean": 50, "scale": 10}],
}
NOISY = {
    "code": None,
    "privacy": NOISE,
    "data": {"name": "patients", "parameters": {"label": "ill", "classes": [0, 1]}},
}


@pytest.mark.costly
@pytest.mark.parametrize("name", [pytest.param(name, marks=[pytest.mark.slow] * (name != "Scaffold")) for name in JOBS])
async def test_a_new_pod_for_each_step_gives_the_results_of_a_process(tmp_path, monkeypatch, name):
    monkeypatch.setattr("fedjob_client._tasks.rounded_upload._secret_in", lambda _: b"of one site")
    async with job_at(tmp_path / "process", pods=False, **JOBS[name]) as job:
        expected = await job.results(2)
    async with job_at(tmp_path / "pods", idle_seconds=0, **JOBS[name]) as job:
        assert await job.results(2, awaits_idle=True) == expected
        assert job.pods.started == 7


@pytest.mark.costly
async def test_a_pod_that_is_killed_in_a_training_is_replaced(tmp_path):
    kills_itself = f"""
        if config.round == 2 and os.path.exists(mark := {str(tmp_path / "kill")!r}):
            os.remove(mark)
            os.kill(os.getpid(), 15)
        trained ="""
    code = TRAINER.replace("\n        trained =", kills_itself)
    async with job_at(tmp_path / "process", code, pods=False) as job:
        expected = await job.results()
        fingerprint = job.record["contributors"][0]["trainerFingerprint"]
    (tmp_path / "kill").touch()
    async with job_at(tmp_path / "pods", code) as job:
        assert await job.results() == expected
        assert job.pods.started == 2
        assert job.record["contributors"][0]["trainerFingerprint"] == fingerprint
        assert job.record["contributors"][0]["dataFingerprint"]
        assert [file.name for file in job.site.path.rglob("trainer-*")] == ["trainer-3-0.state.pod"]
        assert not (job.site.mandate.folder / "running").exists()


@pytest.mark.costly
@pytest.mark.parametrize(("ending", "reason"), [(Ending.CRASHED, "Crashed"), (Ending.OUT_OF_MEMORY, "OOMKilled")])
async def test_three_crashes_fail_the_step(tmp_path, ending, reason):
    async with job_at(tmp_path, TRAINER.replace("self.speed = self.speed /", "os._exit(1) /")) as job:
        await job.results(0)
        job.pods.blames = ending
        assert "3 times" in await job.round(1)
        assert (job.member.last["reason"], job.pods.started) == (reason, 3)


@pytest.mark.costly
async def test_the_member_charges_each_training_and_stops_at_the_budget(tmp_path):
    async def epsilons(job):
        assert await job.member.take() is None
        assert await job.round(0) is None
        spent = []
        while (problem := await job.round(len(spent) + 1)) is None:
            spent.append(job.record["contributors"][0]["spending"])
        assert problem.startswith("privacy.differential.maxEpsilon")
        return spent, [line["privacy"] for line in job.site.audit() if line.get("privacy")]

    async with job_at(tmp_path / "process", pods=False, **NOISY) as job:
        expected = await epsilons(job)
    async with job_at(tmp_path / "pods", **NOISY) as job:
        assert await epsilons(job) == expected
    assert len(expected[0]) > 1


@pytest.mark.costly
async def test_a_pod_in_a_queue_is_waited_for(tmp_path, monkeypatch):
    monkeypatch.setattr(mandated_service, "POD_SECONDS", 0.05)
    async with job_at(tmp_path) as job:
        job.pods.wait = wait = MemberWait(cause="Gpu", detail="0/1 nodes are available")
        await job.member.take()
        assert job.member.last["code"] == "unavailable"
        await async_wait_until(lambda: read_wait(job.site.mandate.folder) == wait, "the member to follow its pod")
        job.pods.wait = None
        while await job.member.take():
            assert job.member.last["code"] == "unavailable"
        assert read_wait(job.site.mandate.folder) is None
        assert job.pods.started == 1


async def test_a_member_that_stops_gives_up_its_place_in_the_queue(tmp_path, monkeypatch):
    monkeypatch.setattr(mandated_service, "POD_SECONDS", 0.05)
    async with job_at(tmp_path) as job:
        job.pods.wait = MemberWait(cause="Queue")
        await job.member.take()
        await async_wait_until(lambda: read_wait(job.site.mandate.folder), "the member to follow its pod")
    assert (job.pods.started, read_wait(job.site.mandate.folder)) == (0, None)


@pytest.mark.costly
async def test_a_state_that_cannot_leave_its_pod_fails_the_first_training(tmp_path):
    code = TRAINER.replace(
        "self.speed = self.speed /", "self.rows = (row for row in range(9)); self.speed = self.speed /"
    )
    async with job_at(tmp_path, code, idle_seconds=0) as job:
        await job.results(0)
        assert "NotStorableError in the training pod" in await job.round(1)
        await job.member.call("POST", "/v1/dismissal", {"jobUid": JOB, "reason": "Complete", "message": ""})
        await async_wait_until(lambda: job.pods.process is None, "the member to follow its pod")
