"""Whole jobs, and `fedjob try`, with a script whose model is a dict of arrays."""

import numpy as np
import psutil
import pytest

from fedjob_client.errors import TrainerError
from fedjob_protocol._numerics.seeds import training_seed
from tests.support.runs import Folder, assert_gone, fedjob, live_run
from tests.support.script_clients import ARRAY_SCRIPT, edited, script_clients, script_job

HANGS_ONCE = """if (me.index, epoch) == (0, 1) and not os.path.exists("FOLDER/hanging"):
        import ctypes
        os.chdir("FOLDER")
        os.symlink(str(os.getpid()), "pid")
        ctypes.PyDLL(None).system(b"touch hanging; sleep 600")"""
"""It holds the interpreter's lock, and has a child."""


def run(file, name="run"):
    done = fedjob("run", file, "--dir", name, cwd=file.parent)
    assert done.returncode == 0, done.stdout + done.stderr
    return Folder(file.parent / name)


def assert_is_plain_fedavg(folder, clients):
    weights = np.random.RandomState(0).normal(size=3)
    data = [np.random.default_rng(index).normal(size=(10 + 5 * index, 3)) for index in range(clients)]
    velocities = np.zeros((clients, 3))
    for number in (1, 2, 3):
        for index, x in enumerate(data):
            generator = np.random.RandomState(training_seed(seed=0, round_number=number, index=index) % 2**32)
            rows = x[generator.permutation(len(x))[:8]]
            velocities[index] = 0.5 * velocities[index] + rows.T @ rows @ (weights - 1) / 8
        weights = weights - 0.2 * np.average(velocities, axis=0, weights=[len(x) for x in data])
    done = fedjob("model", "pull", folder.path, "--format", "npz", "--file", "model.npz", cwd=folder.path.parent)
    assert done.returncode == 0, done.stderr
    with np.load(folder.path.parent / "model.npz") as model:
        np.testing.assert_allclose(model["w"], weights, atol=1e-6)


@pytest.mark.parametrize("victim", ["client", pytest.param("script", marks=pytest.mark.slow)])
def test_masks_evaluations_and_a_kill_leave_the_model_of_plain_fedavg(tmp_path, victim):
    expected = run(script_job(tmp_path, ARRAY_SCRIPT, {"replicas": 3}), "plain")
    assert_is_plain_fedavg(expected, 3)
    assert expected.log("client-1").count("the script starts") == 1

    spec = {"privacy": {"secureAggregation": {}}, "evaluation": {"modes": ["Clients", "Evaluator"]}}
    file = script_job(tmp_path, edited(within=HANGS_ONCE.replace("FOLDER", str(tmp_path))), {"replicas": 3}, **spec)
    with live_run(file, tmp_path / "killed") as live:
        live.wait_until((tmp_path / "hanging").exists, "the script hangs")
        script = psutil.Process(int((tmp_path / "pid").readlink().name))
        client = psutil.Process(script.ppid())
        family = client.children(recursive=True)
        (script if victim == "script" else client).kill()
        assert_gone(family)
        assert live.finish() == 0, live.output
    assert live.folder.digests() == expected.digests()
    assert "clients/loss" in live.output


@pytest.mark.slow
def test_an_exception_reaches_the_status_and_the_log(tmp_path):
    done = fedjob("run", script_job(tmp_path, edited(within="1 / 0")), "--dir", "run", cwd=tmp_path)
    folder = Folder(tmp_path / "run")
    assert done.returncode == 1
    assert "ZeroDivisionError: division by zero (train.py, line 21)" in folder.status().model_dump_json()
    assert "    1 / 0" in folder.log("client-0")


@pytest.mark.slow
@pytest.mark.parametrize(("where", "line"), [("before", 16), ("within", 21)])
def test_a_hang_reaches_the_status_and_the_log(tmp_path, where, line):
    spec = {"roundPolicy": {"deadlineSeconds": 10, "maxAttempts": 1, "onQuorumLoss": "Fail"}}
    file = script_job(tmp_path, edited(**{where: "time.sleep(600)"}), startupDeadlineSeconds=30, **spec)
    done = fedjob("run", file, "--dir", "run", cwd=tmp_path)
    folder = Folder(tmp_path / "run")
    assert done.returncode == 1
    assert f"(train.py, line {line})" in folder.status().model_dump_json()
    assert "    time.sleep(600)" in folder.log("client-0")


@pytest.mark.slow
def test_a_round_that_misses_its_deadline_counts_in_the_next_attempt(tmp_path):
    file = script_job(tmp_path, edited(within="time.sleep(7 * (epoch == 1))"), roundPolicy={"deadlineSeconds": 5})
    assert_is_plain_fedavg(run(file), 1)


@pytest.mark.slow
def test_a_setting_without_effect_fails_the_job(tmp_path):
    text = edited(within="epoch.config.epochs")
    file = script_job(tmp_path, text, {"replicas": 2}, training={"epochs": 2, "learningRate": 0.5})
    done = fedjob("run", file, "--dir", "run", cwd=tmp_path)
    status = Folder(tmp_path / "run").status()
    assert (done.returncode, status.reason) == (1, "SettingIgnored")
    assert "did not read training.learningRate in" in status.message


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changes", "code", "told"),
    [
        ({}, 0, "restart: the new process gives the same updates"),
        pytest.param({"before": "keep = []"}, 1, "a restart would change the model", marks=pytest.mark.slow),
        pytest.param({"within": "model['w'] += os.getpid()"}, 0, "warning: each process", marks=pytest.mark.slow),
        pytest.param({"within": "1 / 0"}, 1, "fedjob: ZeroDivisionError", marks=pytest.mark.slow),
    ],
)
def test_try_restarts_the_script(tmp_path, changes, code, told):
    done = fedjob("try", script_job(tmp_path, edited(**changes)), cwd=tmp_path)
    assert told in done.stdout + done.stderr
    assert done.returncode == code


AVERAGED = """
import numpy as np
from fedjob_client import script

index = script.context().index
model = {"w": np.ones(3), "balance": np.array([1.0 + index])}
state = {"average": np.ones(3), "own": np.ones(3)}

def validate():
    return {"loss": state["average"].sum(), "num_examples": 5}

for epoch in script.rounds(model, keep=[state], evaluate=validate):
    model["w"] += 0.1 + 0.1 * index
    pass  # within
    state["average"] = (state["average"] + model["w"]) / 2
    epoch.report(5)
"""
MASKED = {"privacy": {"secureAggregation": {}}}


ALIKE = AVERAGED.replace("1.0 + index", "2.0")
WITHOUT_EVALUATE = ALIKE.replace(", evaluate=validate", "")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "spec", "words"),
    [
        (AVERAGED, {"minClients": 1}, "they are balance"),
        (ALIKE, {"evaluation": {"modes": ["Clients"]}}, "evaluates other weights"),
        pytest.param(ALIKE, {"evaluation": {"modes": ["Clients"]}, **MASKED}, "other weights", marks=pytest.mark.slow),
        (WITHOUT_EVALUATE, {"evaluation": {}}, "the evaluator: the script cannot evaluate"),
        pytest.param(WITHOUT_EVALUATE, {"evaluation": {"modes": ["Clients"]}}, "evaluate=", marks=pytest.mark.slow),
    ],
    ids=["constants", "average", "masked", "evaluator", "clients"],
)
def test_a_fault_of_one_script_fails_the_job(tmp_path, text, spec, words):
    fedjob("run", script_job(tmp_path, text, {"replicas": 3}, rounds=1, **spec), "--dir", "run", cwd=tmp_path)
    status = Folder(tmp_path / "run").status()
    assert status.reason == "ScriptFault"
    assert words in status.message


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "words"),
    [
        (ALIKE, "evaluates other weights"),
        (edited(ALIKE, within='state["own"] += 0.3; model["w"][:] = state["own"]'), "continues from its own copy"),
        (AVERAGED, "they are balance"),
    ],
    ids=["average", "copy", "constants"],
)
def test_check_refuses_what_a_script_does_beside_the_model(tmp_path, text, words):
    evaluation = {"modes": ["Clients"] if text == ALIKE else []}
    done = fedjob("check", script_job(tmp_path, text, {"replicas": 2}, evaluation=evaluation), cwd=tmp_path)
    assert done.returncode == 1
    assert words in done.stderr


IDLE = edited(within="model['w'][:] = before").replace("    rows =", "    before = model['w'].copy()\n    rows =")


@pytest.mark.slow
@pytest.mark.parametrize("spec", [{}, pytest.param(MASKED, marks=pytest.mark.slow)])
def test_a_job_fails_if_its_model_never_changes(tmp_path, spec):
    done = fedjob("run", script_job(tmp_path, IDLE, {"replicas": 3}, rounds=2, **spec), "--dir", "run", cwd=tmp_path)
    assert (done.returncode, Folder(tmp_path / "run").status().reason) == (1, "ModelUnchanged")


@pytest.mark.slow
@pytest.mark.parametrize(("idle_rounds", "code"), [(100, 1), (4, 0)])
def test_check_fails_if_the_model_never_changes(tmp_path, idle_rounds, code):
    text = IDLE.replace("model['w'][:] = before", f"if epoch < {idle_rounds}: model['w'][:] = before")
    done = fedjob("check", script_job(tmp_path, text), cwd=tmp_path)
    assert (done.returncode, "left its model unchanged" in done.stderr) == (code, bool(code))


@pytest.mark.slow
def test_two_rounds_and_two_more_equal_four(tmp_path):
    for rounds, *options in ((2, "parts"), (4, "parts", "--resume"), (4, "whole")):
        done = fedjob("run", script_job(tmp_path, ARRAY_SCRIPT, rounds=rounds), "--dir", *options, cwd=tmp_path)
        assert done.returncode == 0, done.stdout + done.stderr
    assert Folder(tmp_path / "parts").digests() == Folder(tmp_path / "whole").digests()


NAMED_VARIABLES = """
import numpy as np
from fedjob_client import script

model, rate = {"w": np.zeros(1)}, 8

def main():
    global rate
    total = 0
    for epoch in script.rounds(model, keep=["rate", "total"], start=1):
        rate /= 2
        total += epoch
        epoch.report(1, {"rate": rate, "total": total, "number": epoch.number})

main()
"""


@pytest.mark.slow
def test_variables_are_kept_by_their_names(tmp_path):
    with script_clients(tmp_path) as start:
        start(NAMED_VARIABLES).train(1)
        restarted = start(NAMED_VARIABLES)
        for _ in range(2):
            assert restarted.train(2).metrics == {"rate": 2, "total": 3, "number": 2}


@pytest.mark.parametrize(("name", "message"), [("model", "without quotes"), ("rat", "no such variable")])
def test_only_plain_variables_are_kept_by_name(tmp_path, name, message):
    with script_clients(tmp_path) as start, pytest.raises(TrainerError, match=message):
        start(NAMED_VARIABLES.replace('["rate"', f'["{name}"')).train(1)


@pytest.mark.slow
def test_clients_with_different_vocabularies_fail_the_job(tmp_path):
    text = ARRAY_SCRIPT.replace("alone=2", "class_to_idx={'cat': me.index, 'dog': 1 - me.index}")
    fedjob("run", script_job(tmp_path, text, {"replicas": 2}), "--dir", "run", cwd=tmp_path)
    assert Folder(tmp_path / "run").status().reason == "ClientsDisagree"
