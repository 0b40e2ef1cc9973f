"""Whole jobs whose clients keep state, and their trials."""

import shutil
import signal
import subprocess
import sys

import pytest

from fedjob_protocol._runtime.environment import TEMPORARY_STATE_VARIABLE
from fedjob_protocol.config import CONFIG_VARIABLE
from tests.support.packings import completed, packed_job
from tests.support.runs import RUN_SECONDS, Folder, LiveRun, environment, fedjob
from tests.unit.client.builders import a_config

TRAINERS = """
import os, time
import numpy as np
from fedjob_client.trainer import Update
from fedjob_protocol._user_code.workspace import with_users_paths

HERE = os.path.dirname(with_users_paths(__file__))

class Counting:
    def __init__(self, context):
        context.load_data()
        self.folder = context.state_folder
        self.index, self.calls = int(os.environ["FEDJOB_CLIENT_INDEX"]), 0

    def init(self, seed):
        return {"w": np.zeros(1)}

    def step(self):
        return self.calls + np.random.random() + hash("a") % 97 / 97

    def train(self, params, config):
        self.calls += 1
        if (config.round, self.index) == (3, 1) and os.path.exists(order := HERE + "/crash"):
            os.remove(order)
            for file in self.folder.glob(os.environ.get("LOST_FILES", "nothing")):
                file.unlink()
            os._exit(137)
        if (config.round, self.index) == (3, 1) and os.path.exists(order := HERE + "/hang"):
            os.remove(order)
            time.sleep(600)
        return Update(delta={"w": np.full(1, self.step())}, num_examples=5)

    def evaluate(self, params, config):
        raise KeyError("no held-out file")

class Evaluating(Counting):
    def evaluate(self, params, config):
        if (config.round, self.index) == (3, int(os.environ["LOSING"])) and not os.path.exists(done := HERE + "/lost"):
            os.rename(self.folder, done)
            os._exit(137)
        return {"calls": self.calls}

class Reading(Counting):
    def step(self):
        self.rows = (row for row in range(3))
        return float(self.calls)

STEPS = []

class Recording(Counting):
    def step(self):
        STEPS.append(super().step())
        return STEPS[-1]

class Global(Recording):
    def step(self):
        return super().step() + len(STEPS)
"""
MASKED = {"privacy": {"secureAggregation": {}}, "strategy": {"weighting": "Uniform"}}


@pytest.fixture(autouse=True)
def _trainers(tmp_path):
    (tmp_path / "counting.py").write_text(TRAINERS)


def warnings_of(run):
    return {item["reason"]: (item["round"], item["message"]) for item in run.document()["status"].get("warnings", ())}


@pytest.mark.slow
@pytest.mark.cold
def test_a_crash_and_a_process_for_each_round_change_nothing(tmp_path):
    file = packed_job(tmp_path, 2, 1, "counting:Counting")
    calm = completed(file, "calm")
    (tmp_path / "crash").touch()
    disturbed = completed(file, "disturbed", "--set", "spec.clientPods=PerRound")
    assert not (tmp_path / "crash").exists()
    assert disturbed.digests() == calm.digests()
    assert warnings_of(disturbed) == {}


def failure_of(file, **variables):
    done = fedjob("run", file, "--dir", "run", cwd=file.parent, **variables)
    status = Folder(file.parent / "run").document()["status"]
    assert (done.returncode, status["phase"]) == (1, "Failed"), done.stdout + done.stderr
    return status["reason"], status["rounds"]["committed"], status["message"]


@pytest.mark.parametrize(
    ("trainer", "spec", "reason", "remedy"),
    [
        ("Counting", {}, "StateNotKept", "spec.clientState.persistent"),
        ("Reading", {}, "StateNotStorable", "Stateful"),
        pytest.param("Reading", MASKED, "StateNotStorable", "Stateful", marks=pytest.mark.slow),
    ],
)
def test_state_at_risk_fails_the_first_round(tmp_path, trainer, spec, reason, remedy):
    file = packed_job(tmp_path, 3, 1, f"counting:{trainer}", **spec)
    found, committed, message = failure_of(file, **{TEMPORARY_STATE_VARIABLE: str(int(trainer == "Counting"))})
    assert (found, committed, remedy in message) == (reason, 0, True), message


@pytest.mark.parametrize("per_pod", [1, pytest.param(2, marks=pytest.mark.slow)])
def test_state_in_a_global_fails_the_job(tmp_path, per_pod):
    reason, _, message = failure_of(packed_job(tmp_path, 2, per_pod, "counting:Global"))
    assert (reason, "changes counting.STEPS" in message) == ("StateNotStorable", True), message


@pytest.mark.slow
def test_a_global_history_that_no_training_reads_changes_nothing(tmp_path):
    with_history = completed(packed_job(tmp_path, 2, 1, "counting:Recording"), "history")
    assert with_history.digests() == completed(packed_job(tmp_path, 2, 1, "counting:Counting"), "plain").digests()


@pytest.mark.parametrize(
    ("pattern", "spec"),
    [
        ("trainer-*.state", {}),
        pytest.param("trainer-2-0.state", {}, marks=pytest.mark.slow, id="old copy"),
        pytest.param("trainer-*.state", MASKED, marks=pytest.mark.slow, id="masked"),
    ],
)
def test_a_lost_state_fails_the_job_before_its_round_is_committed(tmp_path, pattern, spec):
    (tmp_path / "crash").touch()
    file = packed_job(tmp_path, 3, 1, "counting:Counting", **spec)
    reason, committed, message = failure_of(file, LOST_FILES=pattern)
    assert (reason, committed, "clients-1 lacks the state" in message) == ("StateLost", 2, True), message
    assert not [*tmp_path.glob("run/clients/**/update*")]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("per_pod", "spec"),
    [
        (1, {}),
        pytest.param(3, {}, marks=pytest.mark.slow, id="host"),
        pytest.param(1, MASKED, marks=pytest.mark.slow, id="masked"),
    ],
)
def test_a_state_that_is_lost_before_the_last_evaluation_fails_the_job_until_it_is_restored(tmp_path, per_pod, spec):
    file = packed_job(tmp_path, 3, per_pod, "counting:Evaluating", evaluation={"modes": ["Clients"]}, **spec)
    reason, _, message = failure_of(file, LOSING="1")
    assert (reason, "clients-1: it lacks the state" in message) == ("StateLost", True), message

    (job_folder,) = (tmp_path / "run/clients").glob("*/")
    shutil.copytree(tmp_path / "lost", job_folder / "client-1", dirs_exist_ok=True)
    done = fedjob("resume", "run", cwd=tmp_path, LOSING="1")
    assert done.returncode == 0, done.stdout + done.stderr
    assert Folder(tmp_path / "run").rounds()[-1].metrics["calls"] == pytest.approx(3)


@pytest.mark.slow
def test_a_client_that_sits_the_last_round_out_cannot_evaluate_without_its_state(tmp_path):
    settings = {"evaluation": {"modes": ["Clients"]}, "roundPolicy": {"clientsPerRound": 2}}
    file = packed_job(tmp_path, 3, 3, "counting:Evaluating", **settings)
    assert fedjob("run", file, "--dir", "calm", cwd=tmp_path, LOSING="-1").returncode == 0
    *earlier, last = ({item.client for item in record.contributors} for record in Folder(tmp_path / "calm").rounds())
    (resting,) = set().union(*earlier[1:]) - last
    reason, _, message = failure_of(file, LOSING=str(resting))
    assert (reason, f"clients-{resting}: it lacks the state" in message) == ("StateLost", True), message


@pytest.mark.slow
def test_a_masked_run_keeps_the_states_and_no_unmasked_update(tmp_path):
    run = completed(packed_job(tmp_path, 3, 1, "counting:Counting", **MASKED), "run").path
    assert len([*run.glob("clients/*/client-*/trainer-3-0.state")]) == len([*run.glob("clients/*/party-*/")]) == 3
    assert not [*run.glob("clients/**/update*")]


@pytest.mark.slow
def test_try_names_the_state_and_the_hash_seed_and_needs_no_evaluation_that_the_job_lacks(tmp_path):
    done = fedjob("try", packed_job(tmp_path, 2, 1, "counting:Counting"), cwd=tmp_path)
    assert done.returncode == 0, done.stderr
    assert "state: keeps calls" in done.stdout
    assert "evaluate: skipped, since the job does not evaluate" in done.stdout
    assert "depends on the order of a set" in done.stderr


@pytest.mark.slow
def test_try_refuses_an_identity_that_is_read_on_import_for_a_host(tmp_path):
    (tmp_path / "counting.py").write_text(TRAINERS + "SITE = os.environ['FEDJOB_CLIENT_NAME']")
    done = fedjob("try", packed_job(tmp_path, 2, 2, "counting:Counting"), cwd=tmp_path)
    assert done.returncode == 1
    assert "reads FEDJOB_CLIENT_NAME on import" in done.stderr


@pytest.mark.slow
@pytest.mark.cold
@pytest.mark.skipif(sys.platform == "win32", reason="a process cannot replace itself")
def test_a_client_that_a_person_starts_fixes_its_hash_seed(tmp_path):
    (tmp_path / "telling.py").write_text("import os, sys\nos._exit(40 + sys.flags.hash_randomization)")
    config = a_config(trainer="telling:Any", trainerPath=str(tmp_path)).model_dump_json(by_alias=True)
    variables = environment(**{CONFIG_VARIABLE: config, "PYTHONHASHSEED": ""})
    command = [sys.executable, "-P", "-m", "fedjob_client", "--port", "0"]
    assert subprocess.run(command, env=variables, timeout=RUN_SECONDS, check=False).returncode == 40


@pytest.mark.slow
def test_an_interrupted_run_resumes_with_its_state_unless_that_is_damaged_or_missing(tmp_path):
    file = packed_job(tmp_path, 2, 1, "counting:Counting")
    calm = completed(file, "calm")
    (tmp_path / "hang").touch()
    live = LiveRun(file, tmp_path / "run")
    try:
        live.wait_until(lambda: not (tmp_path / "hang").exists(), "round 3")
    finally:
        live.process.send_signal(signal.SIGINT)
        live.finish()
    (state,) = tmp_path.glob("run/clients/*/client-1/trainer-2-0.state")
    whole = state.read_bytes()
    state.write_bytes(whole[:-1])
    assert (
        "cannot be resumed, and was not changed" in fedjob("run", file, "--dir", "run", "--resume", cwd=tmp_path).stderr
    )
    state.write_bytes(whole)
    hidden = state.parent.rename(tmp_path / "elsewhere")
    assert "lacks the state of client 1" in fedjob("run", file, "--dir", "run", "--resume", cwd=tmp_path).stderr
    hidden.rename(state.parent)
    assert completed(file, "run", "--resume").digests() == calm.digests()
