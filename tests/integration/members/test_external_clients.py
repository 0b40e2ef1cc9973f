"""Clients that register themselves take part in a real `fedjob run`, vanish, come back, and lie."""

import json
from pathlib import Path

import pytest
import requests

from fedjob_aggregator._members.registry import DEFAULT_MAX_PER_HOST
from tests.integration.steering import held_job, running_first
from tests.support.outside import hand_started
from tests.support.runs import live_run
from tests.support.tcp_ports import free_port
from tests.support.waiting import WAIT_SECONDS

TRAINS = ("--trainer", "held:Held")
SHORT_TIMEOUTS = """
from fedjob_protocol._messages import registration

registration.POLL_SECONDS, registration.LOST_SECONDS = 1.0, 10.0
"""
"""Clients are lost after 10 s instead of 30 s, and ask for work each second so that it is still far longer."""


def a_job(folder: Path, *, replicas: int = 0, outside: int = 2, **spec: object) -> Path:
    """A job of clients that register themselves, next to others."""
    groups = [{"name": "outside", "external": {"minClients": outside}}]
    if replicas:
        groups = [{"name": "here", "replicas": replicas}, *groups]
    return held_job(folder, *groups, **{"rounds": 2, **spec})


@pytest.fixture
def server() -> str:
    return f"http://127.0.0.1:{free_port()}"


def listen(server: str) -> tuple[str, str]:
    return "--listen", server.removeprefix("http://")


def call(url: str, body: object = None, *, method: str = "GET", **headers: str) -> tuple[int, dict]:
    given = {name.replace("_", "-"): value for name, value in headers.items()}
    answer = requests.request(method, url, json=body, headers=given, timeout=30)
    return answer.status_code, answer.json()


def started(folder: Path, server: str, count: int, *arguments: str, **variables: str):
    return hand_started(folder, server, count, *TRAINS, *arguments, PYTHONPATH=str(folder), **variables)


def test_external_clients_take_part_alongside_managed_ones(tmp_path: Path, server: str):
    file = a_job(tmp_path, replicas=1)
    settings = {"FEDJOB_REGISTRATION_TOKEN": "let-me-in"}
    (tmp_path / "hold-1").touch()
    with (
        live_run(file, tmp_path / "run", *listen(server), settings=settings) as run,
        started(tmp_path, server, 1) as (refused,),
        started(tmp_path, server, 2, FEDJOB_REGISTRATION_TOKEN="let-me-in") as clients,
    ):
        refused.wait_for_log("the registration token is missing or wrong")
        (tmp_path / "hold-1").unlink()
        assert run.finish() == 0, run.output
        for client in clients:
            client.wait_for_log("201: registered with the aggregator at")
            assert "round 1: epoch 1 of 1: accuracy 0.5" in client.log()
    records = run.folder.rounds()
    assert [[c.client for c in record.contributors] for record in records] == [[0], [0, 1, 2], [0, 1, 2]]


@pytest.mark.slow
def test_a_site_without_a_policy_joins_a_later_job_only_when_its_owner_says_so(tmp_path: Path, server: str):
    file = a_job(tmp_path, outside=1, rounds=1)
    with started(tmp_path, server, 1) as (site,):
        with live_run(file, tmp_path / "first", *listen(server)) as run:
            assert run.finish() == 0, run.output
        with live_run(file, tmp_path / "second", *listen(server)) as run:
            site.wait_for_log("trains only for the job or server that it has joined")
            assert run.folder.committed() < 1
        (tmp_path / "state" / "fedjob" / f"client-{site.port}" / "joined.json").unlink()
        with live_run(file, tmp_path / "third", *listen(server)) as run:
            assert run.finish() == 0, run.output


@pytest.mark.slow
def test_a_client_that_vanishes_is_skipped_and_takes_part_again_when_it_is_back(tmp_path: Path, server: str):
    file = a_job(tmp_path, rounds=4, minClients=1, roundPolicy={"minReports": 1})
    for name in ("hold-1-1", "hold-2-0", "hold-3-0"):
        (tmp_path / name).touch()
    with (
        live_run(file, tmp_path / "run", *listen(server), settings=running_first(tmp_path, SHORT_TIMEOUTS)) as run,
        started(tmp_path, server, 1, "--index", "1") as (second,),
        started(tmp_path, server, 1),
    ):
        second.wait_for_log("as client 1;")
        second.wait_for_log("2 clients are connected")
        second.wait_for_log("round 1: training begins")
        second.kill()
        run.wait_until(lambda: run.folder.committed() >= 1, "round 1 without the client that vanished")
        assert run.folder.status().clients.lost_indices == (1,)
        run.wait_until(lambda: run.folder.status().current_round.selected == (0,), "a choice without it")
        (tmp_path / "hold-1-1").unlink()
        with started(tmp_path, server, 1, FEDJOB_PORT=str(second.port)):
            run.wait_until(lambda: run.folder.status().clients.ready == 2, "that it is ready again")
            (tmp_path / "hold-2-0").unlink()
            run.wait_until(lambda: run.folder.committed() >= 2, "round 2")
            (tmp_path / "hold-3-0").unlink()
            assert run.finish() == 0, run.output
    records = run.folder.rounds()
    assert [[c.client for c in record.contributors] for record in records] == [[0], [0], [0], [0, 1], [0, 1]]
    assert [failure.reason for failure in records[1].failed] == ["ClientLost"]


@pytest.mark.slow
def test_a_client_that_never_answers_gets_no_round_and_delays_no_other(tmp_path: Path, server: str):
    """It registers first and then goes silent. Its token gives no access to other clients."""
    file = a_job(tmp_path, outside=2, minClients=1, joinWaitSeconds=0, roundPolicy={"minReports": 1})
    settings = running_first(tmp_path, SHORT_TIMEOUTS)
    (tmp_path / "hold-1").touch()
    with live_run(file, tmp_path / "run", *listen(server), settings=settings) as run:
        run.wait_until((run.folder.path / "run" / "aggregator.json").exists, "the aggregator")
        access = json.loads((run.folder.path / "run" / "aggregator.json").read_bytes())
        status, silent = call(f"{server}/clients", {"boot_id": "silent"}, method="POST")
        assert (status, silent["client"]) == (201, 0)
        run.wait_until(lambda: "client 0" in (run.folder.status().message or ""), "the message about it")
        token = {"Fedjob_Token": silent["token"]}
        assert silent["token"].startswith("member/silent:")
        with started(tmp_path, server, 1) as (honest,):
            honest.wait_for_log("201: registered")
            for path in ("/v1/state", "/v1/members/1/v1/info"):
                assert call(server + path, **token)[0] == 403
            assert call(f"{server}/v1/rounds/1/updates/1", "x", method="PUT", **token)[0] == 403
            (tmp_path / "hold-1").unlink()
            assert run.finish() == 0, run.output
            assert access["token"] not in honest.log()
    assert all(record.participants == [1] or record.round == 0 for record in run.folder.rounds())


@pytest.mark.slow
def test_a_second_program_with_the_same_secret_takes_over_and_the_first_stops(tmp_path: Path, server: str):
    shared = ("--state-dir", str(tmp_path / "state"))
    (tmp_path / "hold-1-0").touch()
    with (
        live_run(a_job(tmp_path, outside=1), tmp_path / "run", *listen(server)) as run,
        started(tmp_path, server, 1, *shared) as (first,),
    ):
        first.wait_for_log("round 1: training begins")
        with started(tmp_path, server, 1, *shared) as (second,):
            first.wait_for_log("another program with the same secret has registered in its place; this client stops")
            assert first.process.wait(WAIT_SECONDS) == 1
            (tmp_path / "hold-1-0").unlink()
            second.wait_for_log("round 1: training begins")
            assert run.finish() == 0, run.output


def test_a_run_with_external_clients_requires_a_listen_address(tmp_path: Path):
    with live_run(a_job(tmp_path), tmp_path / "run") as run:
        assert run.finish() == 2
        assert "--listen" in run.output


@pytest.mark.slow
def test_a_flood_of_registrations_is_bounded_and_harms_no_job(tmp_path: Path, server: str):
    slots = DEFAULT_MAX_PER_HOST + 16
    policy = {"joinWaitSeconds": 0, "minClients": 2, "roundPolicy": {"minReports": 2}}
    file = a_job(tmp_path, replicas=1, outside=slots, **policy)
    (tmp_path / "hold-1-0").touch()
    with (
        live_run(file, tmp_path / "run", *listen(server)) as run,
        started(tmp_path, server, 1) as (honest,),
    ):
        honest.wait_for_log("round 1: training begins")
        answers = [call(f"{server}/clients", {"boot_id": f"flood-{port}"}, method="POST") for port in range(1, 301)]
        taken = [status for status, _ in answers].count(201)
        assert taken == DEFAULT_MAX_PER_HOST - 1, "the honest client also runs on this host"
        assert {status for status, _ in answers} == {201, 503}
        assert "that is the limit" in answers[-1][1]["detail"]
        (tmp_path / "hold-1-0").unlink()
        assert run.finish() == 0, run.output
    records = run.folder.rounds()
    assert [[c.client for c in record.contributors] for record in records] == [[0], [0, 1], [0, 1]]
