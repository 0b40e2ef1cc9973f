"""`fedjob run` with several aggregators: whichever is killed, the job ends in the model of an undisturbed one."""

import shutil
import signal

import pytest

from fedjob_protocol.aggregator_api import RoundRecord, checkpoint_name
from tests.integration.steering import holding, invoke
from tests.support.runs import Folder, LiveRun, assert_gone, fedjob, live_run, manifest, write_manifest

ROUNDS = 8


def a_job(replicas: int, ack: str = "Majority", **fields):
    settings = {
        "rounds": ROUNDS,
        "seed": 11,
        "model": {"name": "softmax"},
        "data": {"name": "digits", "partition": {"scheme": "Dirichlet", "alpha": 0.5}},
        "training": {"epochs": 40, "batchSize": 8, "learningRate": 0.05},
        "clientGroups": [{"name": "clients", "replicas": 3}],
        "aggregator": {"replicas": replicas, "replication": {"ack": ack}},
    }
    return manifest("standbys", **{**settings, **fields})


@pytest.fixture(scope="module")
def undisturbed(tmp_path_factory) -> list[str]:
    """Digest of each round with one aggregator, when nothing is killed."""
    folder = tmp_path_factory.mktemp("undisturbed")
    done = fedjob("run", write_manifest(folder, a_job(1)), "--dir", folder / "run", cwd=folder)
    assert done.returncode == 0, done.stdout + done.stderr
    return Folder(folder / "run").digests()


def leader_of(folder: Folder) -> str | None:
    """Return the name of the leader's folder and program, if there is a leader."""
    known = folder.status().aggregator
    if known is None or known.boot_id is None:
        return None
    index = known.leader.split("-")[-2]
    return "aggregator" if index == "0" else f"aggregator-{index}"


def records(folder: Folder, name: str) -> list[RoundRecord]:
    lines = (folder.path / name / "rounds.jsonl").read_text(encoding="utf-8").splitlines()
    return [RoundRecord.model_validate_json(line) for line in lines]


def kill_leader(run: LiveRun, *, wipe: bool = False) -> str:
    run.wait_until(lambda: leader_of(run.folder) in run.programs(), "a leader that lives")
    name = leader_of(run.folder)
    program = run.programs()[name]
    program.kill()
    program.wait()
    if wipe:
        shutil.rmtree(run.folder.path / name, ignore_errors=True)
    return name


def assert_alike(folder: Folder, digests: list[str], *, unevaluated: int = 0) -> None:
    log = records(folder, leader_of(folder))
    assert [record.round for record in log] == list(range(ROUNDS + 1))
    assert [record.digest for record in log] == digests
    assert sum(not record.metrics for record in log[1:]) <= unevaluated


@pytest.mark.slow
def test_with_a_standby_the_model_is_that_of_one_aggregator(tmp_path, undisturbed):
    done = fedjob("run", write_manifest(tmp_path, a_job(2)), "--dir", tmp_path / "run", cwd=tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr
    assert_alike(Folder(tmp_path / "run"), undisturbed)


def test_the_leader_is_replaced_and_nothing_is_lost(tmp_path, undisturbed):
    """Also when its folder is deleted."""
    with live_run(write_manifest(tmp_path, a_job(3)), tmp_path / "run", settings=holding(tmp_path, 3, 5, 7)) as run:
        led = []
        for committed, wipe in ((1, False), (3, True), (5, True)):
            run.wait_until(lambda committed=committed: run.folder.committed() >= committed, f"round {committed}")
            led.append(kill_leader(run, wipe=wipe))
            run.wait_until(lambda: leader_of(run.folder) not in (None, led[-1]), "another leader")
            (tmp_path / f"hold-{committed + 2}").unlink()
        assert run.finish() == 0, run.output
    assert_alike(run.folder, undisturbed)
    shown = invoke("model", "show", run.folder.path, cwd=tmp_path)
    assert undisturbed[-1] in shown.stdout


@pytest.mark.slow
def test_a_standby_takes_over_the_strategy_state(tmp_path):
    few = {"rounds": 4, "strategy": {"name": "FedAdam"}, "evaluation": {"modes": []}}
    (tmp_path / "one").mkdir()
    base = fedjob("run", write_manifest(tmp_path / "one", a_job(1, **few)), "--dir", tmp_path / "base", cwd=tmp_path)
    assert base.returncode == 0, base.stdout + base.stderr
    with live_run(write_manifest(tmp_path, a_job(3, **few)), tmp_path / "run", settings=holding(tmp_path, 4)) as run:
        run.wait_until(lambda: run.folder.committed() >= 2, "two rounds")
        kill_leader(run, wipe=True)
        (tmp_path / "hold-4").unlink()
        assert run.finish() == 0, run.output
    found = [record.digest for record in records(run.folder, leader_of(run.folder))]
    assert found == Folder(tmp_path / "base").digests()


@pytest.mark.slow
def test_a_killed_run_continues_with_the_most_advanced_aggregator_and_never_with_one_that_lacks_rounds(
    tmp_path, undisturbed
):
    file, folder, lost = write_manifest(tmp_path, a_job(3)), tmp_path / "run", tmp_path / "lost"
    with live_run(file, folder, settings=holding(tmp_path, ROUNDS)) as run:
        run.wait_until(lambda: run.folder.committed() >= 3, "three rounds")
        children = run.children()
        run.signal(signal.SIGKILL)
        run.process.wait()
        assert_gone(children)
        led, committed = leader_of(run.folder), run.folder.committed()
    shutil.copytree(folder, lost)
    shutil.rmtree(folder / led)
    with live_run(file, folder, "--resume") as run:
        assert run.finish() == 0, run.output
    assert_alike(run.folder, undisturbed)

    for name in ("aggregator", "aggregator-1", "aggregator-2"):
        shutil.rmtree(lost / name)
    with live_run(file, lost, "--resume") as run:
        assert run.finish() == 1
    assert "CheckpointLost" in run.output
    status = run.folder.status()
    assert (status.completion_time, status.rounds.committed) == (None, committed)


@pytest.mark.slow
def test_one_stopped_standby_causes_no_delay_and_without_a_majority_the_round_waits(tmp_path, undisturbed):
    with live_run(write_manifest(tmp_path, a_job(3)), tmp_path / "run", settings=holding(tmp_path, 2, 5)) as run:
        run.wait_until(lambda: run.folder.committed() >= 1 and leader_of(run.folder), "a round")
        leader = leader_of(run.folder)
        standbys = [program for name, program in run.programs().items() if "aggregator" in name and name != leader]
        standbys[0].suspend()
        (tmp_path / "hold-2").unlink()
        run.wait_until(lambda: run.folder.committed() >= 3, "rounds without one of the standbys")
        standbys[1].suspend()
        (tmp_path / "hold-5").unlink()
        run.wait_until(lambda: run.folder.status().reason == "ReplicationPending", "the reason why it waits")
        waiting = run.folder.status().rounds.committed
        assert not (run.folder.path / leader / checkpoint_name(waiting + 2)).exists()
        standbys[1].resume()
        assert run.finish() == 0, run.output
    assert_alike(run.folder, undisturbed)


SHORT_TIMEOUTS = """
from fedjob_operator._adapters import http

http.ANSWER_SECONDS, http.WATCH_SECONDS = 3.0, 1
"""
"""The operator waits less for an answer. If it gives up a leader that was only slow, the model is the same."""


@pytest.mark.slow
def test_a_standby_replaces_a_frozen_leader(tmp_path, undisturbed):
    settings = holding(tmp_path, ROUNDS, code=SHORT_TIMEOUTS)
    with live_run(write_manifest(tmp_path, a_job(3)), tmp_path / "run", settings=settings) as run:
        run.wait_until(lambda: run.folder.committed() >= 2 and leader_of(run.folder), "two rounds")
        led = leader_of(run.folder)
        frozen = run.programs()[led]
        frozen.suspend()
        run.wait_until(lambda: leader_of(run.folder) not in (None, led), "another leader")
        frozen.resume()  # it learns of the new leader, discards unreplicated state, and follows
        (tmp_path / f"hold-{ROUNDS}").unlink()
        assert run.finish() == 0, run.output
    assert_alike(run.folder, undisturbed)


@pytest.mark.slow
def test_without_acknowledgement_the_leader_alone_commits(tmp_path, undisturbed):
    with live_run(
        write_manifest(tmp_path, a_job(3, "None")), tmp_path / "run", settings=holding(tmp_path, ROUNDS)
    ) as run:
        run.wait_until(lambda: run.folder.committed() >= 3, "three rounds")
        kill_leader(run)
        (tmp_path / f"hold-{ROUNDS}").unlink()
        assert run.finish() == 0, run.output
    # The last round's metrics existed only on the leader and were lost with it: the trade-off of None.
    assert_alike(run.folder, undisturbed, unevaluated=1)
