"""Ctrl-C at the start of a run leaves no job behind."""

import asyncio
import threading

import pytest

from fedjob import Job, JobStoppedError
from fedjob._engine.runner import Runner
from fedjob._local.folder import RunFolder, all_runs

JOB = Job(clients=2, rounds=3, model="softmax", data={"name": "digits", "partition": {"scheme": "IID"}})


async def train_for_ever(*_, **__):
    await asyncio.Event().wait()


def interrupt(*_):
    raise KeyboardInterrupt


def test_no_work_begins_before_the_caller_can_stop_it():
    has_worked = threading.Event()
    runner = Runner(lambda _: has_worked.set())
    assert not has_worked.wait(0.2)
    with runner.attended():
        runner.join()
    assert has_worked.is_set()


def test_work_that_is_stopped_before_its_start_ends():
    runner = Runner(lambda runner: runner.drive(train_for_ever))
    runner.stop()
    with pytest.raises(JobStoppedError):
        runner.result()


@pytest.mark.parametrize("resumes", [False, True])
def test_ctrl_c_between_starting_and_waiting_stops_the_job(resumes, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("fedjob._engine.execution.execute", train_for_ever)
    monkeypatch.setattr("fedjob._api.waiting.live_output", interrupt)
    start = JOB.run
    if resumes:
        run = JOB.run(wait=False)
        run.stop()
        start = run.resume
    with pytest.raises(KeyboardInterrupt):
        start()
    assert [RunFolder(path).is_running() for path in all_runs()] == [False]
