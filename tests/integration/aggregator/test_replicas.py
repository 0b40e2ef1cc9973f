"""Real aggregator replicas that are killed, deleted, paused, and notified of the leader in any order."""

import shutil
import signal
import threading
from contextlib import suppress

import pytest

from fedjob_protocol._numerics.tensors import encode
from tests.support.aggregators import base_of, delta, model, replicas
from tests.support.waiting import wait_until

DURABLE = ("Committed", "Evaluated")
"""A record that waits for no evaluation is closed a moment after the commit."""
ACCURATE = {"metrics": {"accuracy": 0.5}, "examples": 7, "best": True}


@pytest.fixture
def three(tmp_path):
    """Three aggregators, the first of which leads and has committed two rounds after the initial model."""
    with replicas(tmp_path) as running:
        running.appoint(running[0])
        running[0].round(0, encode(model()))
        for number in (1, 2):
            assert running[0].round(number, delta(number))["state"] in DURABLE
        for standby in running[1:]:
            are_equal(running[0], standby)
        yield running


def are_equal(leader, *standbys):
    for standby in standbys:
        wait_until(lambda standby=standby: same(leader, standby), f"{standby.name} holds what {leader.name} holds")


def same(one, other):
    return one.newest() == other.newest() and one.log() == other.log()


def copied_bytes(standby):
    """Size of the copy that is under way; 0 if there is none."""
    sizes = [0]
    for path in (standby.folder / "checkpoints").glob("*.tmp"):
        with suppress(FileNotFoundError):
            sizes.append(path.stat().st_size)
    return max(sizes)


def evaluation(record, **changes):
    return {"jobUid": "job-uid", "term": 1, "digest": record["digest"], **ACCURATE, **changes}


@pytest.mark.slow
def test_a_standby_copies_commits_rejects_rounds_and_names_the_leader(three):
    newest = max(path.name for path in (three[0].folder / "checkpoints").iterdir())  # others may lack older ones
    for standby in three[1:]:
        content = (standby.folder / "checkpoints" / newest).read_bytes()
        assert content == (three[0].folder / "checkpoints" / newest).read_bytes()
    standby = three[1]
    replaced = standby.call("DELETE", "/v1/clients/0")
    for status, answer in (standby.try_open(3, 1), standby.upload(3, 0, delta(1)), replaced):
        assert (status, answer["code"]) == (421, "not-leader")
        assert "aggregator-0" in answer["detail"]
    assert standby.get("/health")["status"] == "ok"
    assert standby.call("GET", "/ready")[0] == 200
    assert standby.state()["replica"]["role"] == "Standby"
    assert standby.state()["committed"]["round"] == 2


@pytest.mark.slow
def test_neither_a_commit_nor_an_evaluation_counts_before_a_majority_holds_it(three):
    leader, *standbys = three
    for standby in standbys:
        standby.process.send_signal(signal.SIGSTOP)
    leader.open(3, clients=1, expectsEvaluation=True)
    uploaded = threading.Thread(target=leader.upload, args=(3, 0, delta(3)))
    uploaded.start()
    wait_until(lambda: leader.newest()["round"] == 3, "round 3 is durable on the leader")
    state = leader.state()
    assert state["committed"]["round"] == 2
    assert state["current"]["state"] == "Committing"
    assert (state["current"]["replication"]["holders"], state["current"]["replication"]["needed"]) == (1, 2)
    assert leader.call("GET", "/v1/models/3")[0] == 404
    standbys[0].process.send_signal(signal.SIGCONT)  # the other one stays silent: a majority is enough
    record = leader.wait(3)["record"]
    uploaded.join()

    standbys[0].process.send_signal(signal.SIGSTOP)
    status, view = leader.call("PUT", "/v1/rounds/3/evaluation", evaluation(record))
    assert (status, view["state"]) == (200, "Committed")
    assert view["replication"]["holders"] == 1
    standbys[0].process.send_signal(signal.SIGCONT)
    wait_until(lambda: leader.get("/v1/rounds/3")["state"] == "Evaluated", "the evaluation counts")
    assert standbys[0].log()[3]["metrics"] == {"accuracy": 0.5}
    assert standbys[0].state()["best"]["round"] == 3


@pytest.mark.slow
def test_a_returning_leader_discards_unreplicated_state(three):
    leader, second, third = three
    committed = leader.state()["committed"]
    for standby in (second, third):
        standby.process.send_signal(signal.SIGSTOP)
    leader.open(3, clients=1)
    leader.upload(3, 0, delta(3))
    wait_until(lambda: leader.newest()["round"] == 3, "round 3 is durable on the leader")
    lost = leader.newest()["digest"]
    leader.kill()
    for standby in (second, third):
        standby.process.send_signal(signal.SIGCONT)
    three.appoint(None, term=2, recipients=[second, third])
    three.appoint(third, term=2, committed=base_of(committed), recipients=[second, third])
    for number in (3, 4):
        third.round(number, delta(-number), term=2, attempt=2)
    leader.start()
    assert leader.newest()["digest"] == lost
    three.appoint(third, term=2, committed=base_of(third.state()["committed"]), recipients=[leader])
    are_equal(third, leader, second)


@pytest.mark.slow
def test_an_old_leader_that_was_only_slow_is_fenced_off(three):
    leader, second, third = three
    committed = leader.state()["committed"]
    leader.open(3, clients=1)
    three.appoint(None, term=2, recipients=[second, third])
    three.appoint(second, term=2, committed=base_of(committed), recipients=[second, third])
    leader.upload(3, 0, delta(3))
    wait_until(lambda: leader.newest()["round"] == 3, "round 3 is durable on the old leader")
    second.round(3, delta(-3), term=2, attempt=2)
    assert leader.state()["committed"]["round"] == 2, "the commit counted although a higher term had begun"
    three.appoint(second, term=2, committed=base_of(second.state()["committed"]), recipients=[leader])
    are_equal(second, leader, third)
    status, answer = leader.try_open(4, 1, attempt=3)
    assert (status, answer["code"]) == (421, "not-leader")


@pytest.mark.slow
@pytest.mark.parametrize("is_late", [False, True], ids=["it copied each round", "it copied only the last round"])
def test_a_new_leader_keeps_the_acknowledged_commits_of_its_predecessor(three, is_late):
    leader, second, third = three
    committed = leader.state()["committed"]
    digest = leader.round(3, delta(3))["record"]["digest"]
    if is_late:
        second.kill()
        shutil.rmtree(second.folder)
        second.start()
        three.appoint(leader, committed=base_of(committed), recipients=[second])
    are_equal(leader, second)
    leader.kill()
    three.appoint(None, term=2, recipients=[second, third])
    three.appoint(second, term=2, committed=base_of(committed), recipients=[second])
    assert second.state()["committed"] == committed, "the operator would take the folder for a wrong one"
    three.appoint(second, term=2, committed=base_of(committed), recipients=[third])
    view = second.wait(3)
    assert view["state"] in DURABLE
    assert view["record"]["digest"] == digest
    assert second.newest()["term"] == 2


@pytest.mark.slow
def test_a_standby_with_a_damaged_checkpoint_or_an_empty_folder_resyncs(three):
    leader, second, third = three
    third.kill()
    for path in (third.folder / "checkpoints").iterdir():
        path.write_bytes(b"nonsense")
    third.start()
    assert third.newest() is None
    three.appoint(leader, committed=base_of(leader.state()["committed"]), recipients=[third])
    are_equal(leader, third)
    assert (third.folder / "damaged" / "manifest.json").exists()

    record = leader.round(3, delta(3), expectsEvaluation=True)["record"]
    leader.call("PUT", "/v1/rounds/3/evaluation", evaluation(record))
    for number in (4, 5, 6):
        leader.round(number, delta(number))
    third.kill()
    shutil.rmtree(third.folder)
    third.start()
    three.appoint(leader, committed=base_of(leader.state()["committed"]), recipients=[third])
    are_equal(leader, second, third)
    wait_until(lambda: third.state()["best"] == leader.state()["best"], "the best model is copied")
    assert third.call("GET", "/v1/models/best")[1] == leader.call("GET", "/v1/models/best")[1]


@pytest.mark.slow
def test_a_standby_killed_repeatedly_while_copying_catches_up(tmp_path):
    size = 5_000_000
    with replicas(tmp_path) as running:
        leader, second, third = running
        running.appoint(leader, recipients=[leader, second])
        leader.round(0, encode(model(size)))
        for number in range(1, 4):
            leader.round(number, delta(number, size))
        committed = base_of(leader.state()["committed"])
        for share in (0.0, 0.3, 0.6, 0.9):
            running.appoint(leader, committed=committed, recipients=[third])
            wait_until(
                lambda share=share: copied_bytes(third) >= share * 4 * size or same(leader, third),
                f"{share} of the checkpoint is copied",
            )
            third.kill()
            third.start()
        running.appoint(leader, committed=committed, recipients=[third])
        are_equal(leader, third)
