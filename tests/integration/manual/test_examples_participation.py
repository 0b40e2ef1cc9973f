"""Runs the examples of self-registering clients, a server, and participant selection."""

import shutil
from pathlib import Path

import pytest

from tests.integration.manual.test_examples import EXAMPLES, accuracy, run_briefly
from tests.integration.members.test_server import registered, serving
from tests.support.runs import Folder, live_run
from tests.support.tcp_ports import free_port


@pytest.mark.slow
def test_the_example_with_external_clients_runs(tmp_path: Path):
    server = f"127.0.0.1:{free_port()}"
    file = Path(shutil.copy(EXAMPLES / "30-external.yaml", tmp_path))  # outputs are written beside it
    with (
        live_run(file, tmp_path / "run", "--listen", server, "--set", "spec.rounds=2") as run,
        registered(tmp_path, f"http://{server}", 2),
    ):
        assert run.finish() == 0, run.output
    assert [len(record.contributors) for record in run.folder.rounds()] == [1, 4, 4]
    assert "external.tokenSecretRef: is ignored by `fedjob run`" in run.output


@pytest.mark.slow
def test_the_example_of_a_server_runs(tmp_path: Path):
    with serving(tmp_path / "served", str(EXAMPLES / "31-server.yaml")) as server:
        with registered(tmp_path, server.url, 2):
            assert server.train()[0] == 202
            session = server.wait_for_session(1)
        assert (session.clients, session.rounds, session.epochs) == (2, 3, 2)
        assert session.after > 0.5


def test_the_participation_example_runs(tmp_path: Path):
    smaller = ["spec.clientGroups[0].replicas=4", "spec.roundPolicy.overSelect=1", "spec.roundPolicy.minReports=2"]
    status = run_briefly(EXAMPLES / "32-participation.yaml", tmp_path, *smaller, "spec.minClients=3")
    assert accuracy(status) > 0.3
    rounds = Folder(tmp_path / "run").rounds()
    assert [(len(record.participants), len(record.contributors)) for record in rounds] == [(1, 1), (3, 2), (3, 2)]
