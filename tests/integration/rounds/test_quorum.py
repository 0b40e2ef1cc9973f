"""With too few clients, `fedjob run` reports which are missing and why, waits, and continues when they return."""

import json
from pathlib import Path

import pytest
import requests

from tests.integration.steering import held_job
from tests.support.runs import Folder, LiveRun, fedjob, live_run


def call(run: LiveRun, method: str, path: str) -> dict:
    """Call the aggregator as the owner of the run's folder."""
    known = run.folder.path / "run" / "aggregator.json"
    run.wait_until(known.exists, "the aggregator")  # a client that cannot start may be lost before
    access = json.loads(known.read_bytes())
    answer = requests.request(method, access["url"] + path, headers={"Fedjob-Token": access["token"]}, timeout=30)
    answer.raise_for_status()
    return answer.json()


def is_lost(run: LiveRun, *indices: int):
    return lambda: run.folder.document() is not None and run.folder.status().clients.lost_indices == indices


@pytest.fixture(scope="module")
def undisturbed(tmp_path_factory: pytest.TempPathFactory) -> list[str]:
    """Digests of the job when no client is missing."""
    folder = tmp_path_factory.mktemp("baseline")
    done = fedjob("run", held_job(folder, {"replicas": 3}), "--dir", folder / "run", cwd=folder)
    assert done.returncode == 0, done.stdout + done.stderr
    return Folder(folder / "run").digests()


@pytest.mark.slow
def test_a_permanently_lost_client_is_replaced_with_its_index_and_its_data(tmp_path: Path, undisturbed: list[str]):
    (tmp_path / "broken-1").touch()
    with live_run(held_job(tmp_path, {"replicas": 3, "backoffLimit": 1}), tmp_path / "run") as run:
        run.wait_until(is_lost(run, 1), "that client 1 is lost")
        run.wait_until(lambda: run.folder.status().reason == "WaitingForClients", "the reason")
        assert "client 1: Crashed: exit code 3 (given up)" in run.folder.status().message
        (tmp_path / "broken-1").unlink()

        answers = [call(run, "DELETE", "/v1/clients/1") for _ in range(3)]

        assert answers == [{"client": 1, "generation": 1}] * 3
        assert call(run, "GET", "/v1/clients")["clients"] == [{"client": 1, "generation": 1}]
        assert run.finish() == 0, run.output
    (replaced,) = run.folder.status().clients.replaced
    assert (replaced.index, replaced.generation, replaced.first_ordinal) == (1, 1, 2)
    assert (tmp_path / "starts-1").read_text() == "xxx", "two that failed, one replacement"
    assert run.folder.digests() == undisturbed


@pytest.mark.slow
def test_a_trainer_exception_causes_a_delay_and_changes_no_model(tmp_path: Path):
    """Other participants would learn another model; the trainer that failed would fail again."""
    rounds = {}
    for name in ("baseline", "disturbed"):
        folder = tmp_path / name
        folder.mkdir()
        file = held_job(folder, {"replicas": 5}, roundPolicy={"clientsPerRound": 2})
        if name == "disturbed":
            (folder / "reset-3").touch()
        done = fedjob("run", file, "--dir", folder / "run", cwd=folder)
        assert done.returncode == 0, done.stdout + done.stderr
        rounds[name] = Folder(folder / "run").rounds()
    assert [record.attempt for record in rounds["disturbed"]] == [1, 1, 1, 2]
    assert [record.digest for record in rounds["disturbed"]] == [record.digest for record in rounds["baseline"]]
    assert sum(len(file.read_text()) for file in (tmp_path / "disturbed").glob("starts-*")) == 6


@pytest.mark.slow
def test_a_client_that_is_replaced_in_the_middle_of_a_round_gets_its_task_again(tmp_path: Path, undisturbed: list[str]):
    (tmp_path / "hold-2").touch()
    with live_run(held_job(tmp_path, {"replicas": 3}), tmp_path / "run") as run:
        run.wait_until(lambda: run.folder.committed() >= 1, "round 1")
        call(run, "DELETE", "/v1/clients/0")
        run.wait_until(lambda: (tmp_path / "starts-0").read_text() == "xx", "the replacement")
        (tmp_path / "hold-2").unlink()
        assert run.finish() == 0, run.output
    assert run.folder.digests() == undisturbed
    assert [record.attempt for record in run.folder.rounds()] == [1, 1, 1, 1]


def test_no_client_is_replaced_twice_although_aggregator_and_operator_are_killed(
    tmp_path: Path, undisturbed: list[str]
):
    (tmp_path / "broken-1").touch()
    file = held_job(tmp_path, {"replicas": 3, "backoffLimit": 0})
    with live_run(file, tmp_path / "run") as run:
        run.wait_until(is_lost(run, 1), "that client 1 is lost")
        (tmp_path / "hold-1").touch()
        (tmp_path / "broken-1").unlink()
        call(run, "DELETE", "/v1/clients/1")
        run.wait_until(lambda: "round 1: training begins" in run.folder.log("client-0"), "an open round 1")
        run.programs()["aggregator"].kill()
        run.wait_until(lambda: run.folder.status().current_round.attempt == 2, "the round's second attempt")
        assert call(run, "DELETE", "/v1/clients/1") == {"client": 1, "generation": 1}
        run.process.kill()
        run.process.wait()
    with live_run(file, tmp_path / "run", "--resume") as again:
        (tmp_path / "hold-1").unlink()
        assert again.finish() == 0, again.output
    assert [entry.first_ordinal for entry in again.folder.status().clients.replaced] == [1]
    assert again.folder.digests() == undisturbed
