"""Real clients are stopped, or hold the interpreter, and the job tells one from the other."""

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import psutil
import pytest

from fedjob_protocol._codes.reasons import Reason
from tests.integration.steering import held_job, invoke, running_first
from tests.support.certificates import make_certificate
from tests.support.outside import HandStarted
from tests.support.runs import LiveRun, assert_gone, live_run
from tests.support.silence import HOLD_INTERPRETER, SHORT_SILENCE
from tests.support.tcp_ports import free_port

BUSY, FROZEN = 1, 2
LEAVE_OUT = {"minReports": 3, "onSilence": "LeaveOut"}


@contextmanager
def four_clients(folder: Path, place: str, **spec: object) -> Iterator[tuple[LiveRun, list[psutil.Process]]]:
    """Run a job until `BUSY` holds the interpreter in round 1, in which `FROZEN` waits."""
    group = {"external": {"minClients": 4}} if place == "member" else {"replicas": 4, "clientsPerPod": 1}
    file = held_job(folder, group, **spec)
    settings = running_first(folder, SHORT_SILENCE + HOLD_INTERPRETER)
    os.mkfifo(folder / f"interpreter-{BUSY}")
    (folder / f"hold-1-{FROZEN}").touch()
    address, certificate = f"127.0.0.1:{free_port()}", str(make_certificate(folder))
    listen = ("--listen", address, "--tls-cert", certificate) if place == "member" else ()
    with live_run(file, folder / "run", *listen, settings=settings) as run, ExitStack() as stack:
        clients = []
        for index in range(4 if listen else 0):
            options = "--trainer", "held:Held", "--server-ca", certificate, "--state-dir", str(folder / f"site-{index}")
            member = HandStarted(folder, f"https://{address}", *options, FEDJOB_CLIENT_INDEX=str(index), **settings)
            stack.callback(member.kill)
            clients.append(psutil.Process(member.process.pid))
        run.wait_until((folder / f"interpreter-{BUSY}.held").exists, "a trainer that holds the interpreter", 180)
        clients = clients or [run.programs()[f"client-{index}"] for index in range(4)]
        run.wait_until(lambda: all(client.children() for client in clients), "the pulses")
        pulses = [child for client in clients for child in client.children()]
        yield run, clients
    assert_gone(pulses)


def silent(run: LiveRun) -> dict[int, bool]:
    return {entry.client: entry.left_out for entry in run.folder.status().clients.silent or ()}


@pytest.mark.slow
@pytest.mark.parametrize("place", ["process", "member"])
def test_a_stopped_party_is_left_out_until_it_speaks_and_a_busy_one_is_awaited(place, tmp_path):
    (tmp_path / "hold-3").touch()
    spec = {"rounds": 4, "roundPolicy": LEAVE_OUT, "privacy": {"secureAggregation": {}}}
    with four_clients(tmp_path, place, **spec) as (run, clients):
        clients[FROZEN].suspend()  # later than the other has taken the interpreter, so that one would be named first
        assert run.wait_until(lambda: silent(run), "a silent client") == {FROZEN: True}
        assert not run.folder.status().clients.overdue
        (tmp_path / f"interpreter-{BUSY}").write_text("x")
        run.wait_until(lambda: run.folder.committed() == 2, "two rounds without it")
        clients[FROZEN].resume()
        run.wait_until(lambda: not silent(run), "its return")
        (tmp_path / "hold-3").unlink()
        assert run.finish() == 0, run.output

    _, first, second, _, last = run.folder.rounds()
    assert [[item.client for item in each.contributors] for each in (first, second, last)] == [
        [0, 1, 3],
        [0, 1, 3],
        [0, 1, 2, 3],
    ]
    assert [(failure.client, failure.reason) for failure in second.failed] == [(FROZEN, Reason.CLIENT_SILENT)]
    assert second.attempt == 1
    assert "ClientLeftOut" in [warning.reason for warning in run.folder.status().warnings]
    assert "and is left out until it speaks" in run.output
    assert f"client {FROZEN} is no longer silent" in run.output


@pytest.mark.slow
def test_without_leave_out_a_stopped_client_is_named_and_awaited(tmp_path):
    with four_clients(tmp_path, "process", rounds=1, roundPolicy={"minReports": 3}) as (run, clients):
        clients[FROZEN].suspend()
        assert run.wait_until(lambda: silent(run), "a silent client") == {FROZEN: False}
        described = " ".join(invoke("describe", tmp_path / "run", cwd=tmp_path).output.split())
        (tmp_path / f"interpreter-{BUSY}").write_text("x")
        (tmp_path / f"hold-1-{FROZEN}").unlink()
        clients[FROZEN].resume()
        assert run.finish() == 0, run.output

    assert f"silent: client {FROZEN}" in described
    assert "let its process continue, or kill it" in described
    assert "onSilence: LeaveOut" in described
    assert [item.client for item in run.folder.rounds()[1].contributors] == [0, 1, 2, 3]
    assert run.folder.status().clients.silent is None
