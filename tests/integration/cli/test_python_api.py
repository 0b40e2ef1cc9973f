"""Runs from Python, with real processes."""

import asyncio
import importlib
import json
import logging
import os
import pickle
import shutil
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import numpy as np
import pandas as pd
import psutil
import pytest

import fedjob
from tests.integration.steering import TRAINER, held_job
from tests.support import runs
from tests.support.cohorts import cohorts, write_table
from tests.support.kubectl import command
from tests.support.repository import ROOT, blocks
from tests.support.waiting import wait_until

SMALL = fedjob.Job(clients=2, rounds=3, model="softmax", data={"name": "digits", "partition": {"scheme": "IID"}})


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def process_state():
    handlers = [signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM, signal.SIGCHLD)]
    return handlers, [*logging.root.handlers], logging.root.level, Path.cwd(), dict(os.environ)


@pytest.mark.slow
def test_runs_in_threads_and_in_a_loop_give_the_digest_of_the_command_and_leave_no_trace(tmp_path, capfd):
    async def in_a_loop():
        run = SMALL.run(on_round=seen.append)
        return run, run.predict(pd.DataFrame(np.zeros((2, 64))))

    before, children, seen = process_state(), psutil.Process().children(), []
    with ThreadPoolExecutor() as pool:
        other, looped = pool.submit(SMALL.run), pool.submit(asyncio.run, in_a_loop())
        own, (run, predicted) = SMALL.run(), looped.result()
    assert (process_state(), capfd.readouterr()) == (before, ("", ""))
    assert {*psutil.Process().children()} <= {*children}
    assert sorted(each.dir.name for each in fedjob.list_runs()) == ["job", "job-2", "job-3"]
    SMALL.to_yaml("job.yaml")
    done = json.loads(runs.fedjob("run", "job.yaml", "-o", "json", cwd=tmp_path).stdout)
    assert own.digest == other.result().digest == run.verify().digest == done["status"]["model"]["digest"]
    assert seen == run.rounds()
    assert run.rounds().to_pandas()["round"].tolist() == [1, 2, 3]
    (bias,) = (array for array in run.model().values() if array.ndim == 1)
    assert [row["prediction"] for row in predicted] == [bias.argmax()] * 2
    assert pickle.loads(pickle.dumps(run)).model() == own.model()


@pytest.mark.slow
def test_a_run_is_stopped_and_resumed_after_a_change_of_the_working_folder(tmp_path, monkeypatch):
    job = fedjob.Job.from_yaml(held_job(tmp_path, {"replicas": 2}))
    (tmp_path / "hold-2").touch()
    run = job.run("run", wait=False)
    monkeypatch.chdir(tmp_path.parent)
    wait_until(run.rounds, "round 1")
    with pytest.raises(fedjob.WaitTimeoutError):
        run.wait(0)
    fedjob.open(run.dir).stop()
    with pytest.raises(fedjob.JobStoppedError):
        run.wait()
    with pytest.raises(fedjob.UsageError, match="use resume=True"):
        job.run(run.dir)
    (tmp_path / "hold-2").unlink()
    (tmp_path / "held.py").write_text(f"{TRAINER}\nEDITED = True\n")
    with pytest.warns(fedjob.FedjobWarning, match="rounds ran different versions"):
        assert len(run.resume("spec.rounds=4").rounds()) == 4
    assert "[client-1]" in run.logs(role="client")
    run.delete()
    assert not run.dir.exists()


@pytest.mark.parametrize("method", ["__init__", "train"])
def test_a_failure_has_the_traceback_of_a_trainer_from_another_folder(tmp_path, monkeypatch, method):
    name = f"fails_in_{method}"
    (tmp_path / "src").mkdir()
    (tmp_path / "src" / f"{name}.py").write_text(f"{TRAINER}\n    def {method}(self, *_):\n        return 1 / 0\n")
    monkeypatch.syspath_prepend(tmp_path / "src")
    job = fedjob.Job(trainer=importlib.import_module(name).Held, clients=1, rounds=1, evaluation={"modes": []})
    with pytest.raises(fedjob.JobFailedError) as failure:
        job.run()
    error = failure.value
    assert (error.reason, error.run.state) == ("TrainerError", "Failed")
    assert "return 1 / 0" in error.traceback
    assert error.remedy in str(error)
    with pytest.raises(fedjob.ProgramError, match="return 1 / 0"):
        job.try_client()


@pytest.mark.slow
def test_no_process_outlives_a_killed_owner(tmp_path):
    held_job(tmp_path, {"replicas": 2})
    (tmp_path / "hold-2").touch()
    program = "import fedjob; fedjob.Job.from_yaml('job.yaml').run(on_round=print)"
    with subprocess.Popen([sys.executable, "-uc", program], stdout=subprocess.PIPE) as owner:
        owner.stdout.readline()
        children = psutil.Process(owner.pid).children(recursive=True)
        owner.kill()
    assert len(children) >= 3
    runs.assert_gone(children)


@pytest.mark.slow
def test_a_data_frame_gives_the_predictions_of_its_file(tmp_path):
    files = [write_table(tmp_path / f"{name}.csv", columns) for name, columns in cohorts().items()]
    job = fedjob.Job.from_tables(files, label="ill", ignore="year")
    assert [row["column name"] for row in job.survey()][2:] == ["ill", "age", "smoker", "ward", "weight"]
    run, frame = job.run(), pd.read_csv(files[0]).iloc[40::-1, ::-1]
    frame.loc[3, ["age", "ward"]] = np.nan
    frame.to_csv("new.csv", index=False)
    assert run.predict(frame) == run.predict("new.csv")
    assert (run.predict(frame).to_pandas().prediction == frame.ill).mean() > 0.5
    age = next(row for row in run.report().coefficients if row["term"] == "age")
    assert 1 < age["ratio_low"] < age["odds_ratio"] < age["ratio_high"]


@pytest.mark.slow
def test_the_guide_runs_as_a_script_without_a_guard(tmp_path):
    code = [block for block in blocks(ROOT / "docs/training/python.md", "python") if "submit" not in block]
    command(sys.executable, shutil.copy(ROOT / "examples/60-study/make_data.py", tmp_path))
    (tmp_path / "guide.py").write_text("\n".join(code))
    assert command(sys.executable, "guide.py", seconds=400).endswith("[2. 2.]\n[1. 1.]\n")
