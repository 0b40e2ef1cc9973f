"""A script in its own process, driven by a client's life cycle. Its model is a dict of arrays."""

import subprocess
import sys

import numpy as np
import psutil
import pytest

from fedjob_client import randomness
from fedjob_client._instrumentation.watched_settings import unread_data
from fedjob_client._remote.interface import watching_load
from fedjob_client._reproducibility import nondeterminism
from fedjob_client._tasks.trainer_thread import Worker
from fedjob_client.errors import Cancelled, ClientError, DataError, SettingsError, TrainerError, end_of_traceback
from fedjob_protocol._privacy import credentials
from tests.support.runs import assert_gone
from tests.support.script_clients import ARRAY_SCRIPT, edited, script_clients

slow = pytest.mark.slow


@pytest.fixture
def start(tmp_path):
    with script_clients(tmp_path) as start:
        yield start


def cancel():
    raise Cancelled


def test_a_script_runs_alone_without_the_clients_imports(tmp_path):
    text = edited(within="print(epoch, epoch.number, me.index, me.clients, me.is_federated, 'pydantic' in sys.modules)")
    done = subprocess.run([sys.executable, "-c", text], cwd=tmp_path, capture_output=True, text=True, check=True)
    assert done.stdout.splitlines()[1:] == ["0 1 0 1 False False", "1 2 0 1 False False", "after the loop"]


@pytest.mark.slow
def test_a_round_is_the_same_after_a_repetition_an_evaluation_a_cancellation_and_a_kill(start, capfd):
    client = start(edited(within="model['w'] += hash('a') % 97 + random.random()"), args=["--lr", "a b"])
    client.train(1)
    expected = client.bits(2)
    client.evaluate(1)
    assert client.bits(2) == expected
    with pytest.raises(Cancelled):
        client.train(2, check_cancelled=cancel)
    assert client.bits(2) == expected
    assert capfd.readouterr().err.count("the script starts with ['--lr', 'a b']") == 1

    (process,) = client.processes()
    process.kill()
    assert_gone([process])
    assert client.bits(2) == expected
    client.job.discard_trainer()
    assert client.bits(2) == expected
    assert "after the loop" not in capfd.readouterr().err


@slow
def test_a_cancelled_round_that_hangs_is_ended(start, tmp_path):
    flag = tmp_path / "hang"
    client = start(edited(within=f"while os.path.exists({str(flag)!r}): time.sleep(1)"))
    expected = client.bits(1)
    flag.touch()
    with pytest.raises(Cancelled):
        client.train(1, check_cancelled=cancel)
    flag.unlink()
    assert client.bits(1) == expected


@pytest.mark.parametrize(
    ("code", "message", "line"),
    [
        ("1 / 0", "ZeroDivisionError: division by zero", 21),
        ("break", "left its loop in round 1", 21),
        ("continue", "did not report in round 1", 17),
        ("try: {}[7]\n    except KeyError: sys.exit(1)", "KeyError: 7", 21),  # as Hydra ends
        pytest.param("sys.exit(4)", "exited with code 4 in round 1", 21, marks=slow),
        pytest.param("sys.exit()", "left its loop in round 1", 21, marks=slow),
        pytest.param("os.abort()", "crashed: Abort", 21, marks=slow),
        pytest.param("epoch.report(2.5)", "num_examples is a float", 21, marks=slow),
        pytest.param("next(script.rounds(model))", "a second loop", 21, marks=slow),
        pytest.param("state['f'] = lambda: 0", "keep[0] (dict) cannot be pickled", 17, marks=slow),
    ],
)
def test_a_failure_in_the_loop_has_the_scripts_own_line(start, code, message, line):
    client = start(edited(before="import resource; resource.setrlimit(resource.RLIMIT_CORE, (0, 0))", within=code))
    processes = client.processes()
    failure = Worker().guarded(lambda: client.train(1), "training")
    assert failure.reason == "TrainerError"
    assert message in failure.message
    assert failure.message.endswith(f"(train.py, line {line})")
    assert f'train.py", line {line}' in failure.traceback
    assert_gone(processes)


@slow
@pytest.mark.parametrize(
    ("code", "message"),
    [
        ("import no_such_library", "No module named 'no_such_library'"),
        ("sys.exit()", "ended before it reached the loop"),
        ("os._exit(7)", "exited with code 7"),
        ("if", "SyntaxError"),
        ("keep = [3]", "cannot be restored in place"),
        ("model = [1]", "got a list as the model"),
        ("me.data_path()", "needs data.path"),
    ],
)
def test_a_failure_before_the_loop_fails_the_start(start, code, message):
    with pytest.raises(ClientError, match=message):
        start(edited(before=code))


@slow
def test_a_hang_before_the_loop_is_shown_even_if_it_holds_the_interpreters_lock(start):
    with pytest.raises(TrainerError, match=r"has not reached script.rounds after .*train.py, line 16") as caught:
        start(edited(before="import ctypes; ctypes.PyDLL(None).system(b'sleep 600')"), startupSeconds=10)
    assert "sleep 600" in end_of_traceback(caught.value)


def test_a_cancellation_ends_a_script_that_hangs_while_it_loads(start, tmp_path):
    ids = tmp_path / "ids"
    before = f"""import ctypes, subprocess
worker = subprocess.Popen(["sleep", "600"])
os.symlink(f"{{os.getpid()}} {{worker.pid}}", {str(ids)!r})
ctypes.PyDLL(None).sleep(600)"""
    processes = []

    def watch():
        if ids.is_symlink():
            processes.extend(psutil.Process(int(number)) for number in str(ids.readlink()).split())
            raise Cancelled

    with watching_load(watch), pytest.raises(Cancelled):
        start(edited(before=before))
    assert_gone(processes)


@pytest.mark.parametrize(
    ("code", "told"),
    [("raise KeyError('Mrs Smith')", "KeyError"), ("sys.exit('Mrs Smith')", "the script exited in round 1")],
)
def test_a_site_tells_nothing_that_could_quote_its_data(start, code, told):
    client = start(edited(within=code))
    failure = Worker(hides_details=True).guarded(lambda: client.train(1), "training")
    assert (failure.message, failure.traceback) == (told, "")


def test_a_server_cannot_divide_a_sites_data(start):
    text = edited(before="x = x[me.index :: me.clients]")
    assert start(text, clients=5).train(1).num_examples == 2
    with pytest.raises(TrainerError, match="a site trains on all its data"):
        start(text, clients=5, is_member=True)


@slow
def test_the_client_learns_why_its_script_is_not_deterministic(start, monkeypatch):
    monkeypatch.setattr(nondeterminism, "_causes", set())
    start(edited(within="sys.modules['fedjob_client._reproducibility.nondeterminism'].note('a kernel')")).train(1)
    assert nondeterminism.causes() == ["a kernel"]


def test_the_script_gets_no_token(start, monkeypatch):
    for name, variable in vars(credentials).items():
        if name.endswith("_VARIABLE"):
            monkeypatch.setenv(variable, "a-secret")
    monkeypatch.setenv("MY_SETTING", "mine")
    environment = start().processes()[0].environ()
    assert "a-secret" not in environment.values()
    assert environment["MY_SETTING"] == "mine"


def test_noise_for_privacy_is_secret(start, monkeypatch):
    monkeypatch.setattr(randomness, "_marked", set())
    before = "from fedjob_client.randomness import mark_private; mark_private('mine'); keep += [random.Random(1)]"
    client = start(edited(before=before, within="model['w'][:] = random.random(), keep[1].random(), epoch.seed"))
    client.train(1)
    assert np.all(client.train(2).delta["w"] != client.train(2).delta["w"])
    assert randomness.privacy_source() == "mine"


@slow
def test_a_spawned_worker_knows_its_client_but_cannot_train(start, capfd):
    worker = "from fedjob_client import script; print('worker of', script.context().index); next(script.rounds({}))"
    start(edited(before=f"import subprocess; subprocess.run([sys.executable, '-c', {worker!r}])"), index=2)
    output = capfd.readouterr().err
    assert "worker of 2" in output
    assert "set torchrunProcesses" in output


@slow
@pytest.mark.parametrize(("code", "unread"), [("pass", ["partition"]), ("x = me.load_data().train.x[:, :3]", [])])
def test_a_partition_that_the_script_ignores_is_reported(start, code, unread):
    data = {"name": "digits", "partition": {"scheme": "IID", "index": 0, "count": 2}}
    job = start(edited(before=code), data=data).job
    assert unread_data(job.config.data, job.context.data) == unread


@slow
def test_the_columns_of_a_csv_file_take_the_jobs_order(start, tmp_path, capfd):
    file = tmp_path / "rows.csv"
    file.write_text("b,a,y\n" + "".join(f"{row % 7}.5,{row % 5}.5,{row % 2}\n" for row in range(40)), encoding="utf-8")
    data = {"name": "csv", "path": str(file), "parameters": {"label": "y"}}
    start(edited(before="print(me.load_data().train.names)"), data=data).job.working_trainer(("a", "b"))
    assert "('a', 'b')" in capfd.readouterr().err


@slow
def test_a_changed_script_neither_starts_unnoticed_nor_takes_another_state(start):
    first = start()
    first.train(1)
    second = start(edited(before="keep = [[], state]"))
    with pytest.raises(DataError, match="does not fit the trainer"):
        second.train(2)
    first.job.discard_trainer()
    with pytest.raises(TrainerError, match="its code has changed"):
        first.train(2)


@slow
def test_fedprox_is_refused_if_nothing_adds_its_term(start):
    with pytest.raises(TrainerError, match="strategy is FedProx"):
        start().train(1, proximal_mu=0.1)


@slow
def test_an_evaluator_needs_evaluate(start):
    with pytest.raises(TrainerError, match="pass evaluate="):
        start(ARRAY_SCRIPT.replace("evaluate=validate, ", ""), role="Evaluator")


@pytest.mark.parametrize("fields", [{"hosts": 2}, {"role": "Server"}, {"training": {"vectorize": True}}])
def test_the_client_itself_refuses_what_a_script_cannot_do(start, fields):
    with pytest.raises(SettingsError, match="is a script, so"):
        start(**fields)


def test_windows_is_refused(start, monkeypatch):
    monkeypatch.setattr("fedjob_client._scripts.trainer.IS_UNIX", False)
    with pytest.raises(SettingsError, match="WSL 2"):
        start()
