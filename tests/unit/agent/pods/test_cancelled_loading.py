"""A trainer that hangs while it loads gives its process up, and with that its GPU."""

import asyncio

import psutil
import pytest

from fedjob_agent._pods import training_pod
from fedjob_agent._policy.member_wait import MemberWait, store_wait
from fedjob_client._remote import interface
from tests.support.runs import assert_gone
from tests.support.waiting import async_wait_until
from tests.unit.agent.approval.member import as_json
from tests.unit.agent.pods.site_with_pods import MODULE, TRAINER, job_at
from tests.unit.aggregator.harness import JOB


def hanging(folder):
    """Return a trainer whose constructor hangs while the file ``hang`` exists, and leaves its id in ``hangs``."""
    hang = f"""
        if os.path.exists({str(folder / "hang")!r}):
            os.symlink(str(os.getpid()), {str(folder / "hangs")!r})
            __import__("time").sleep(600)
        self.data ="""
    return TRAINER.replace("\n        self.data =", hang)


async def hung_process(folder):
    await async_wait_until((folder / "hangs").is_symlink, "the constructor to hang", seconds=30)
    return psutil.Process(int(str((folder / "hangs").readlink())))


async def dismiss(job):
    await job.member.call("POST", "/v1/dismissal", {"jobUid": JOB, "reason": "Failed", "message": ""})


@pytest.mark.costly
async def test_the_end_of_a_job_deletes_a_pod_that_hangs_in_its_first_loading(tmp_path):
    (tmp_path / "hang").touch()
    async with job_at(tmp_path, hanging(tmp_path)) as job:
        taking = asyncio.create_task(job.member.take())
        process = await hung_process(tmp_path)
        await dismiss(job)
        await taking
        assert job.member.last["code"] == "unavailable"
        assert_gone([process])


@pytest.mark.costly
async def test_the_end_of_a_job_ends_a_members_script_that_hangs_before_its_loop(tmp_path):
    (tmp_path / "hang").touch()
    async with job_at(tmp_path, f"{hanging(tmp_path)}\nTrainer(None)", pods=False, trainer=f"{MODULE}.py") as job:
        taking = asyncio.create_task(job.member.take())
        process = await hung_process(tmp_path)
        await dismiss(job)
        await taking
        assert job.member.last["code"] == "unavailable"
        assert_gone([process])


@pytest.mark.costly
async def test_a_later_step_replaces_a_pod_that_hangs_while_it_loads(tmp_path, monkeypatch):
    monkeypatch.setattr(interface, "CANCEL_SECONDS", 0)
    async with job_at(tmp_path, hanging(tmp_path), idle_seconds=0) as job:

        def training(number):
            task = job.member.round(number, job.base)
            return task | {"config": as_json(job.site.mandate.analysis.training) | task["config"]}

        await job.results(0)
        await async_wait_until(lambda: job.pods.process is None, "the idle pod to be deleted")
        (tmp_path / "hang").touch()
        assert "code" not in await job.member.call("POST", "/v1/steps", training(1))
        process = await hung_process(tmp_path)
        (tmp_path / "hang").unlink()
        assert "code" not in await job.member.call("POST", "/v1/steps", training(2))
        assert await job.evaluation()
        assert_gone([process])


@pytest.mark.costly
async def test_a_pod_that_loads_for_too_long_gives_way_to_a_waiting_job(tmp_path, monkeypatch):
    monkeypatch.setattr(training_pod, "LONGEST_LOAD_SECONDS", 0)
    (tmp_path / "hang").touch()
    async with job_at(tmp_path, hanging(tmp_path)) as job:
        taking = asyncio.create_task(job.member.take())
        process = await hung_process(tmp_path)
        (other_job := job.site.mandate.folder.with_name("other")).mkdir()
        store_wait(other_job, MemberWait(cause="Gpu"))
        await taking
        assert job.member.last["code"] == "unavailable"
        assert_gone([process])
