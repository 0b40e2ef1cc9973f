"""Participation in a real `fedjob run`: selection per round, waiting at the start, and late or lost clients."""

from pathlib import Path

import pytest

from fedjob_operator._api.status import FederatedJobStatus
from tests.integration.steering import held_job
from tests.support.runs import LiveRun, live_run


def status_of(run: LiveRun) -> FederatedJobStatus:
    """Return the status, even before the job is first written."""
    return run.folder.status() if run.folder.document() else FederatedJobStatus()


@pytest.mark.slow
def test_ten_of_twenty_are_chosen_in_each_round_and_one_that_drops_out_is_skipped(tmp_path: Path):
    policy = {"clientsPerRound": "50%", "overSelect": 2, "minReports": 8}
    file = held_job(tmp_path, {"replicas": 20}, roundPolicy=policy, rounds=4)
    (tmp_path / "hold-1").touch()
    with live_run(file, tmp_path / "run") as run:
        run.wait_until(lambda: run.folder.committed() >= 0, "the initial model")
        run.wait_until(lambda: status_of(run).current_round is not None, "the choice of round 1")
        dropped = run.folder.status().current_round.selected[0]
        for name in (f"hold-1-{dropped}", f"not-yet-{dropped}", "hold-2"):
            (tmp_path / name).touch()
        (tmp_path / "hold-1").unlink()
        run.programs()[f"client-{dropped}"].kill()
        run.wait_until(lambda: (run.folder.committed(), status_of(run).clients.ready) == (1, 19), "round 1 without it")
        (tmp_path / f"not-yet-{dropped}").unlink()
        run.wait_until(lambda: status_of(run).clients.ready == 20, "its return")
        (tmp_path / "hold-2").unlink()
        assert run.finish() == 0, run.output
    _initial, *rounds = run.folder.rounds()
    assert [(len(record.participants), len(record.contributors)) for record in rounds] == [(12, 10)] * 4
    assert dropped not in [contribution.client for contribution in rounds[0].contributors]
    assert len({tuple(record.participants) for record in rounds}) > 1
    assert {client for record in rounds for client in record.participants} > set(rounds[0].participants)
    assert run.folder.status().clients.ready == 20, "the client has returned"


@pytest.mark.slow
def test_a_job_starts_without_late_clients_and_can_reject_them(tmp_path: Path):
    (tmp_path / "not-yet-2").touch()
    (tmp_path / "hold-1").touch()
    file = held_job(
        tmp_path, {"replicas": 3}, minClients=2, joinWaitSeconds=1, lateJoiners="Refuse", roundPolicy={"minReports": 2}
    )
    with live_run(file, tmp_path / "run") as run:
        run.wait_until(lambda: status_of(run).clients.late_indices == (2,), "the start without client 2")
        run.wait_until(lambda: "client-2" not in run.programs(), "the end of its process")
        (tmp_path / "not-yet-2").unlink()
        (tmp_path / "hold-1").unlink()
        assert run.finish() == 0, run.output
    assert all(2 not in record.participants for record in run.folder.rounds())


@pytest.mark.slow
def test_an_absent_client_delays_only_the_start_and_joins_when_it_arrives(tmp_path: Path):
    (tmp_path / "not-yet-2").touch()
    (tmp_path / "hold-2").touch()
    (tmp_path / "hold-3-0").touch()
    policy = {"clientsPerRound": 2, "overSelect": 1, "minReports": 2}
    with live_run(held_job(tmp_path, {"replicas": 3}, joinWaitSeconds=1, roundPolicy=policy), tmp_path / "run") as run:
        run.wait_until(lambda: run.folder.committed() >= 1, "round 1 without client 2")
        (tmp_path / "not-yet-2").unlink()
        run.wait_until(lambda: status_of(run).clients.ready == 3, "that client 2 is there")
        (tmp_path / "hold-2").unlink()
        assert run.finish() == 0, run.output
    records = run.folder.rounds()
    assert all(record.participants == [0, 1, 2] for record in records[1:])
    assert [[c.client for c in record.contributors] for record in (records[1], records[3])] == [[0, 1], [1, 2]]


@pytest.mark.slow
def test_exhausted_attempts_end_a_job_configured_to_fail(tmp_path: Path):
    (tmp_path / "hold-1").touch()
    policy = {"maxAttempts": 2, "onQuorumLoss": "Fail", "deadlineSeconds": 4}  # round 0 has to meet it too
    with live_run(held_job(tmp_path, {"replicas": 2}, roundPolicy=policy), tmp_path / "run") as run:
        assert run.finish() == 1, run.output
    status = run.folder.status()
    assert (status.phase, status.reason, status.rounds.committed) == ("Failed", "QuorumLost", 0)
    assert "round 1, attempt 2: 0 reported, 2 needed" in (status.message or "")


@pytest.mark.slow
def test_exhausted_attempts_do_not_end_a_job_configured_to_wait(tmp_path: Path):
    (tmp_path / "hold-1").touch()
    policy = {"maxAttempts": 1, "deadlineSeconds": 1}
    with live_run(held_job(tmp_path, {"replicas": 2}, roundPolicy=policy), tmp_path / "run") as run:
        run.wait_until(lambda: status_of(run).reason == "QuorumLost", "the loss of the quorum")
        (tmp_path / "hold-1").unlink()
        assert run.finish() == 0, run.output
    assert run.folder.rounds()[1].attempt > 1
