"""A job's page: its data and access control."""

import json
import socket
import urllib.error
import urllib.request

import pytest

from fedjob import FedjobError
from fedjob._api.run_view import run_view
from fedjob._cli.page import stop_run
from fedjob._cli.tables import show_runs
from fedjob._local.folder import RunFolder
from fedjob._page.data import Rounds
from fedjob._page.serve import PageServer
from fedjob_operator._api.types import dump
from fedjob_protocol._numerics.tensors import sha256_of
from fedjob_protocol.aggregator_api import FailedClient, Spread
from tests.support.builders import a_job, contribution, record


def test_rows_have_the_range_over_clients_and_clients_their_last_report():
    trained = [contribution(client).model_copy(update={"metrics": {"loss": client + 0.5}}) for client in (0, 1)]
    failed = [FailedClient(client=2, reason="TrainerError", message="no")]
    rounds = Rounds()
    rounds.add([record(0, 0)])
    rounds.add([record(0, 0), record(1, 0, 1).model_copy(update={"contributors": trained, "failed": failed})])
    assert [row["training"] for row in rounds.rows] == [{}, {"loss": (1.0, 0.5, 1.5)}]
    assert {index: client["reports"] for index, client in rounds.clients.items()} == {0: 1, 1: 1, 2: 0}
    assert rounds.clients[2]["problem"] == "round 1: TrainerError: no"
    spread = {"loss": Spread(clients=2, mean=2, deviation=1, lowest=1, highest=3)}
    rounds.add([record(2, 0).model_copy(update={"spread": spread})])
    assert rounds.rows[2]["range"] == {"loss": (1, 3)}


def stored_run(folder, **spec):
    """Write a run with rounds 0 and 1."""
    model = b"a model"
    job = a_job().having(**spec).committed(1).build()
    status = job.status.model_copy(
        update={"model": job.status.model.model_copy(update={"path": "m", "digest": sha256_of(model)})}
    )
    (folder / "aggregator" / "checkpoints").mkdir(parents=True)
    (folder / "job.json").write_text(json.dumps(dump(job.model_copy(update={"status": status}))))
    lines = [record(number, 0, metrics={"accuracy": number / 2}).model_dump_json(by_alias=True) for number in (0, 1)]
    (folder / "aggregator" / "rounds.jsonl").write_text("\n".join(lines) + "\n")
    return folder


@pytest.fixture
def page(tmp_path):
    server = PageServer([RunFolder(stored_run(tmp_path / "run"))])
    yield server
    server.close()


def read(url, **headers):
    try:
        with urllib.request.urlopen(urllib.request.Request(url, headers=headers), timeout=10) as response:
            return response.status, response.read(), response.headers
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read(), error.headers


def test_a_job_is_shown_immediately_and_its_rounds_incrementally(page, monkeypatch):
    monkeypatch.setattr("fedjob._page.data.ROUNDS_AT_ONCE", 1)
    monkeypatch.setattr("fedjob._page.data.READ_SECONDS", 1e-9)
    pieces = [json.loads(read(f"{page.url}jobs/0")[1])]
    while pieces[-1]["more"]:
        pieces.append(json.loads(read(f"{page.url}jobs/0?uid={pieces[0]['uid']}&since={len(pieces)}")[1]))
    assert len(pieces) == pieces[0]["committed"] + 1
    assert [row["round"] for piece in pieces for row in piece["rounds"]] == list(range(len(pieces)))


def test_the_rounds_are_read_from_the_first_unknown_one(page):
    uid = json.loads(read(f"{page.url}jobs/0")[1])["uid"]
    status, body, headers = read(f"{page.url}jobs/0?uid={uid}&since=1")
    document = json.loads(body)
    assert (status, [row["round"] for row in document["rounds"]]) == (200, [1])
    assert (document["state"], document["committed"], document["problem"]) == ("Interrupted", 1, None)
    assert "default-src 'none'" in headers["Content-Security-Policy"]


@pytest.mark.parametrize(
    ("path", "headers"),
    [
        ("/", {}),
        ("/jobs/0", {}),
        ("/wrong/", {}),
        ("{token}/", {"Host": "evil.example"}),
        ("{token}/jobs/0", {"Host": "127.0.0.1:1"}),
        ("{token}/jobs/1", {}),
        ("{token}/../serve.py", {}),
        ("{token}/serve.py", {}),
        ("{token}", {}),
    ],
)
def test_other_addresses_get_nothing(page, path, headers):
    address = f"http://127.0.0.1:{page.server_port}"
    status, body, _ = read(address + path.replace("{token}", f"/{page.token}"), **headers)
    assert status == 404
    assert len(body) < 50


def test_an_unreadable_job_gives_a_one_line_error(page, tmp_path):
    (tmp_path / "run" / "job.json").unlink()
    status, body, _ = read(f"{page.url}jobs/0")
    assert status == 502
    assert "has no run" in json.loads(body)["error"]


@pytest.mark.parametrize("query", ["since=" + "9" * 5000, "since=x", "since=-1&uid=x"])
def test_invalid_queries_get_a_response(page, query):
    assert read(f"{page.url}jobs/0?{query}")[0] in {200, 502}


def test_a_new_job_in_the_same_folder_begins_with_its_own_rounds(page, tmp_path):
    first = json.loads(read(f"{page.url}jobs/0")[1])
    assert [row["round"] for row in first["rounds"]] == [0, 1]
    file = tmp_path / "run" / "job.json"
    document = json.loads(file.read_text())
    document["metadata"]["uid"] = "another"
    file.write_text(json.dumps(document))
    log = tmp_path / "run" / "aggregator" / "rounds.jsonl"
    log.write_text(log.read_text().splitlines()[0] + "\n")
    second = json.loads(read(f"{page.url}jobs/0?uid={first['uid']}&since=2")[1])
    assert (second["uid"], [row["round"] for row in second["rounds"]]) == ("another", [0])
    assert second["problem"] == "only 1 of 2 rounds can be read"


def test_idle_connections_neither_block_the_page_nor_use_up_descriptors(page, monkeypatch):
    monkeypatch.setattr("fedjob_protocol._http.threaded_server.MAX_CONNECTIONS", 5)
    idle = [socket.create_connection(("127.0.0.1", page.server_port), timeout=20) for _ in range(20)]
    assert read(page.url)[0] == 200
    assert [connection.recv(1) for connection in idle[:16]] == [b""] * 16
    for connection in idle:
        connection.close()


def test_deleting_a_run_keeps_files_of_the_user(page, tmp_path):
    folder = RunFolder(tmp_path / "run")
    (folder.path / "thesis.txt").write_text("mine")
    folder.delete()
    assert [path.name for path in folder.path.iterdir()] == ["thesis.txt"]


def test_file_contents_never_cause_a_process_to_be_stopped(page, tmp_path):
    folder = RunFolder(tmp_path / "run")
    with folder.prepare():  # another process holds it
        folder.page_file.write_text("http://127.0.0.1:1/x/")
        with pytest.raises(FedjobError, match="press Ctrl-C where it runs"):
            stop_run(folder)


def test_a_study_shows_no_total_of_rounds(page, tmp_path, capsys):
    strategy = {"name": "Study", "parameters": {"formula": "ill ~ age"}}
    job = a_job().having(rounds=1000, model={"name": "none"}, strategy=strategy).build()
    (tmp_path / "run" / "job.json").write_text(json.dumps(dump(job)))
    assert json.loads(read(f"{page.url}jobs/0")[1])["total"] is None
    assert ">0</td>" in run_view(RunFolder(tmp_path / "run"), job, {})
    show_runs([tmp_path / "run"])
    assert "0" in capsys.readouterr().out.split()
