"""`fedjob server`: clients register, sessions are started by curl and by the page, and continue after it was killed."""

import json
import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import numpy as np
import psutil
import pytest
import requests
from PIL import Image
from sklearn.datasets import load_digits

from fedjob._engine.sessions import session_summary
from fedjob_operator._api.types import dump
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._messages.registration import SessionSummary
from fedjob_protocol.aggregator_api import checkpoint_name
from tests.integration.cli.test_run_standbys import leader_of, records
from tests.integration.members.test_external_clients import TRAINS
from tests.integration.members.test_external_clients import a_job as a_held_job
from tests.integration.steering import holding, invoke, running_first
from tests.support.builders import a_job
from tests.support.certificates import make_certificate
from tests.support.outside import HandStarted, hand_started
from tests.support.runs import FEDJOB, Folder, assert_gone, environment, fedjob, manifest, write_manifest
from tests.support.tcp_ports import free_port
from tests.support.waiting import WAIT_SECONDS, wait_until


class Server:
    """A `fedjob server` in the background."""

    def __init__(
        self,
        folder: Path,
        *arguments: str,
        host: str = "127.0.0.1",
        port: int = 0,
        authority: Path | None = None,
        **variables: str,
    ) -> None:
        self.folder = folder
        self.port = port or free_port()
        self.url = f"{'https' if authority else 'http'}://{host}:{self.port}"
        self._authority = authority and str(authority)
        self._output = folder.parent / f"serve-{self.port}.log"
        with self._output.open("ab") as output:
            self.process = subprocess.Popen(
                [FEDJOB, "server", "--host", host, "--port", str(self.port), "--dir", str(folder), *arguments],
                cwd=folder.parent,
                env=environment(**variables),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        try:
            wait_until(self.is_up, lambda: f"that it serves:\n{self.output()}")
        except BaseException:
            self.kill()
            raise

    def kill(self) -> None:
        """Send SIGKILL and wait for its children to exit, because they keep serving on its port."""
        children = psutil.Process(self.process.pid).children(recursive=True) if self.process.poll() is None else []
        self.process.kill()
        self.process.wait()
        assert_gone(children)

    def output(self) -> str:
        return self._output.read_text(encoding="utf-8")

    def is_up(self) -> bool:
        assert self.process.poll() is None, self.output()
        try:
            return self.status().startswith("Federated")
        except OSError:
            return False

    def status(self) -> str:
        return self.get("/", Accept="text/plain")[1]

    def get(self, path: str, **headers: str) -> tuple[int, str]:
        return self.call("GET", path, None, **headers)

    def call(self, method: str, path: str, body: bytes | None, **headers: str) -> tuple[int, str]:
        given = {name.replace("_", "-"): value for name, value in headers.items()}
        if (file := self.folder / "owner-token").exists():
            given.setdefault("Fedjob-Token", file.read_text(encoding="ascii").strip())
        answer = requests.request(method, self.url + path, data=body, headers=given, timeout=30, verify=self._authority)
        return answer.status_code, answer.text

    def train(self, **fields: object) -> tuple[int, dict]:
        """Send settings as `curl -d` does, or nothing."""
        body = json.dumps(fields).encode() if fields else None
        status, text = self.call("POST", "/training", body, Content_Type="application/x-www-form-urlencoded")
        return status, json.loads(text)

    def train_a_round(self) -> None:
        """Start a session of one round, which completes."""
        status, begun = self.train(rounds=1)
        assert status == 202, begun
        assert self.wait_for_session(begun["session"]).state == "Complete"

    def session(self, number: int) -> Folder:
        return Folder(self.folder / f"session-{number}")

    def wait_for_session(self, number: int) -> SessionSummary:
        """Wait for a session to end and return its history entry."""

        def is_over() -> bool:
            assert self.process.poll() is None, self.output()
            return f"session {number} has finished" in self.output()

        wait_until(is_over, lambda: f"the end of session {number}; it printed:\n{self.output()}")
        assert self.status().endswith("IDLE"), "the next session can be requested at once"
        summaries: list[SessionSummary] = []
        for before in range(1, number + 1):
            job = FederatedJob.from_document(self.session(before).document())
            summaries.append(session_summary(before, job, summaries[-1].after if summaries else None))
        return summaries[-1]


@contextmanager
def serving(folder: Path, *arguments: str, **options: Any) -> Iterator[Server]:
    server = Server(folder, *arguments, **options)
    try:
        yield server
    finally:
        server.kill()


@contextmanager
def registered(folder: Path, server: str, count: int, *arguments: str, **variables: str) -> Iterator[list[HandStarted]]:
    """Clients that have registered."""
    with hand_started(folder, server, count, *arguments, **variables) as clients:
        for client in clients:
            client.wait_for_log("201: registered with")
        yield clients


@pytest.fixture(scope="module")
def server_of_one(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A server with one client, for tests that leave it without a session."""
    folder = tmp_path_factory.mktemp("one")
    with serving(folder / "served") as server, registered(folder, server.url, 1):
        yield server


def predict(url: str, picture: Path) -> dict:
    """Send a picture as curl does."""
    arguments = ["curl", "--silent", "--show-error", "-F", f"file=@{picture}", f"{url}/predict"]
    return json.loads(subprocess.run(arguments, capture_output=True, check=True, timeout=60).stdout)


def picture_of_a_seven(folder: Path) -> Path:
    """Return the average of many images of a seven."""
    digits = load_digits()
    pixels = digits.images[digits.target == 7].mean(axis=0) / 16 * 255
    with Image.fromarray(pixels.astype(np.uint8)) as seven:
        seven.save(folder / "seven.png")
    return folder / "seven.png"


IDLE = "Federated Learning server running. Status: IDLE"


def test_sessions_continue_from_the_last_model_and_history_shows_it(tmp_path: Path):
    with serving(tmp_path / "served") as server:
        assert server.status() == IDLE
        status, refused = server.train()
        assert (status, refused["code"]) == (503, "unavailable")
        assert "0 clients are registered" in refused["detail"]
        with registered(tmp_path, server.url, 2, **holding(tmp_path, 1)) as clients:
            status, answer = server.train(rounds=2, epochs=3, learning_rate=0.05, num_train_samples=200,
                                          num_validation_samples=50)  # fmt: skip
            assert (status, answer) == (202, {"session": 1, "status": "CLIENTS_TRAINING", "clients": 2})
            assert server.status().endswith("Status: CLIENTS_TRAINING")
            status, refused = server.train()
            assert (status, refused["code"]) == (409, "training-in-progress")
            (tmp_path / "hold-1").unlink()
            first = server.wait_for_session(1)
            assert (first.rounds, first.state) == (2, "Complete")
            assert first.after * 50 == pytest.approx(round(first.after * 50)), "a share of 50 examples"
            for client in clients:
                client.wait_for_log("3 epochs, batches of 16, learning rate 0.05")
                client.wait_for_log("round 2: epoch 3 of 3: ")
                assert re.search(r"epoch 3 of 3: accuracy \S+, loss \S+, validation_accuracy 0\.\d+", client.log())
                client.wait_for_log("200 training examples")
                client.wait_for_log("the job is finished: 'Complete'")
            picture = picture_of_a_seven(tmp_path)
            answers = [predict(url, picture) for url in (server.url, *(client.url for client in clients))]
            assert [answer["round"] for answer in answers] == [2, 2, 2]
            assert answers[0]["probabilities"] == answers[1]["probabilities"] == answers[2]["probabilities"]
            form = urlencode({"rounds": "2", "batch_size": "8", "epochs": ""}).encode()
            status, _ = server.call(
                "POST", "/training", form, Content_Type="application/x-www-form-urlencoded", Origin=server.url,
                Accept="text/html",
            )  # fmt: skip
            assert status == 200, "redirected to the page"
            second = server.wait_for_session(2)
        page = server.get("/", Accept="text/html")[1]
    assert (second.rounds, second.batch_size) == (2, 8)
    assert second.before == first.after
    assert second.after > second.before > 0.3
    assert IDLE in page
    assert f"accuracy {second.before:.4g} → {second.after:.4g}" in page
    assert "<script" not in page
    begun = server.session(2).document()["spec"]["model"]["initFrom"]
    assert begun == {"file": str(server.session(1).path / "aggregator" / checkpoint_name(2))}
    assert "round" in invoke("rounds", server.session(2).path, cwd=tmp_path).stdout
    assert " of 8 right" in invoke("predict", server.session(2).path, cwd=tmp_path).stdout


@pytest.mark.slow
def test_a_first_session_with_default_settings_learns_digits_and_clients_keep_their_numbers(tmp_path: Path):
    with (
        serving(tmp_path / "served") as server,
        hand_started(tmp_path, server.url, 1, "--index", "3") as (third,),
        hand_started(tmp_path, server.url, 1, "--index", "1") as (first,),
        hand_started(tmp_path, server.url, 1) as (free,),
    ):
        for client, index in ((third, 3), (first, 1), (free, 0)):
            client.wait_for_log(f"as client {index}; ")
        assert any("; 3 clients are registered there" in client.log() for client in (third, first, free))
        assert server.train()[1]["clients"] == 3
        session = server.wait_for_session(1)
        assert session.after >= 0.95
        picture = picture_of_a_seven(tmp_path)
        answers = [predict(client.url, picture) for client in (third, first, free)]
        assert [(answer["round"], answer["outputs"]) for answer in answers] == [(session.rounds, [7])] * 3


@pytest.mark.slow
def test_a_session_that_no_client_can_run_fails_with_their_reason_and_the_next_one_runs(tmp_path: Path):
    patients = tmp_path / "patients.csv"
    patients.write_text("\n".join(["age,outcome", *(f"{age},{int(age > 50)}" for age in range(99))]), encoding="utf-8")
    data = {"name": "patients", "parameters": {"scale": 100}}
    spec = {"data": data, "model": {"name": "logistic"}, "evaluation": {"modes": ["Clients"]}}
    file = write_manifest(
        tmp_path, manifest("sites", rounds=1, clientGroups=[{"name": "sites", "replicas": 1}], **spec)
    )
    with serving(tmp_path / "served", str(file)) as server:
        with registered(tmp_path, server.url, 2) as clients:
            assert server.train(rounds=1)[0] == 202
            ended = server.wait_for_session(1)
            assert ended.state.startswith("Failed: 2 clients cannot take part; client 0: RefusedBySite: "), ended
            assert "'patients' is not known here; start the client with --data NAME=PATH" in clients[0].log()
            assert "Failed" in server.output()
        with ExitStack() as started:
            for client in clients:
                again = HandStarted(tmp_path, server.url, "--data", f"patients={patients}", port=client.port)
                started.callback(again.kill)
                wait_until(lambda again=again: again.log().count("201: registered with") == 2, "that it is there again")
            for _ in range(2):  # without a policy, a site takes part in every session
                server.train_a_round()


@pytest.mark.slow
def test_a_session_can_be_stopped_and_the_next_continues_its_model(server_of_one: Server, tmp_path: Path):
    server = server_of_one
    assert server.call("POST", "/training/stop", b"")[0] == 503
    number = server.train(rounds=10_000)[1]["session"]
    wait_until(lambda: server.session(number).committed() >= 2, "round 2")
    done = invoke("stop", server.session(number).path, cwd=tmp_path)
    assert done.exit_code == 0, done.stderr
    stopped = server.wait_for_session(number)
    assert (stopped.state, stopped.rounds >= 2) == ("Failed: stopped by a request", True)
    server.train_a_round()
    assert server.session(number + 1).document()["spec"]["model"]["initFrom"]


@pytest.mark.slow
@pytest.mark.parametrize("accepted", ["text/html", "application/json"])
def test_a_caller_keeps_no_connection_to_the_aggregator_that_its_request_replaces(server_of_one: Server, accepted):
    server = server_of_one
    with requests.Session() as caller:
        caller.headers["Accept"] = accepted
        started = caller.post(f"{server.url}/training", json={"rounds": 10_000}, allow_redirects=False, timeout=30)
        number = len(list(server.folder.glob("session-*")))
        wait_until(lambda: server.session(number).committed() >= 1, "round 1")
        stopped = caller.post(f"{server.url}/training/stop", allow_redirects=False, timeout=30)
    server.wait_for_session(number)
    assert started.headers.get("Connection") == "close"
    assert stopped.headers.get("Connection") == "close"


@pytest.mark.slow
def test_a_folder_that_cannot_be_written_refuses_a_session_and_ends_none(server_of_one: Server):
    server = server_of_one
    blocker = server.folder / f"session-{len(list(server.folder.glob('session-*'))) + 1}"
    blocker.touch()
    status, refused = server.train(rounds=1)
    assert (status, refused["code"]) == (503, "unavailable")
    assert refused["detail"] == f"the session cannot start: {blocker}: File exists"
    assert server.status() == IDLE
    blocker.unlink()
    server.train_a_round()


@pytest.mark.slow
def test_a_folder_of_another_model_is_not_served(tmp_path: Path):
    before = a_job().having(model={"name": "mlp", "parameters": {"hiddenSizes": [64]}}).build()
    served = tmp_path / "served"
    (served / "session-1").mkdir(parents=True)
    (served / "session-1" / "job.json").write_text(json.dumps(dump(before)), encoding="utf-8")
    groups = [{"name": "clients", "external": {}}]
    spec = {"rounds": 1, "model": {"name": "softmax"}, "data": {"name": "digits"}, "clientGroups": groups}
    file = write_manifest(tmp_path, manifest("other", **spec))
    done = fedjob("server", file, "--dir", served, "--port", free_port(), cwd=tmp_path)
    assert done.returncode == 2
    assert f'{served} has sessions of another model: mlp {{"hiddenSizes": [64]}}' in done.stderr


@pytest.mark.slow
def test_a_session_continues_after_the_server_was_killed_and_the_next_continues_from_its_model(tmp_path: Path):
    port = free_port()
    with serving(tmp_path / "served", port=port) as server, registered(tmp_path, server.url, 2, **holding(tmp_path, 6)):
        assert server.train(rounds=8, epochs=5)[0] == 202
        folder = server.session(1)
        wait_until(lambda: folder.committed() >= 2, "round 2")
        server.kill()
        before = folder.rounds()
        with serving(tmp_path / "served", port=port) as again:
            wait_until(lambda: again.status().endswith("CLIENTS_TRAINING"), "that the session goes on")
            assert again.train()[1]["code"] == "training-in-progress"
            (tmp_path / "hold-6").unlink()
            assert again.wait_for_session(1).rounds == 8
            assert again.train(rounds=1)[0] == 202
            assert again.wait_for_session(2).before == again.wait_for_session(1).after
    records = folder.rounds()
    assert [record.round for record in records] == list(range(9))
    assert [record.digest for record in records[: len(before)]] == [record.digest for record in before]


@pytest.mark.slow
def test_a_resumed_session_predicts_with_the_model_of_the_session_before(tmp_path: Path):
    port, picture = free_port(), picture_of_a_seven(tmp_path)
    with serving(tmp_path / "served", port=port) as server, registered(tmp_path, server.url, 1):
        server.train_a_round()
        before = predict(server.url, picture)
        assert server.train(rounds=10_000)[0] == 202
        wait_until(lambda: server.session(2).committed() >= 2, "round 2")
        server.kill()
        with serving(tmp_path / "served", port=port) as again:
            wait_until(lambda: predict(again.url, picture).keys() == before.keys(), "a prediction")
            assert predict(again.url, picture) == before


def test_get_requests_and_pages_of_other_sites_start_no_training(server_of_one: Server):
    server = server_of_one
    status, page = server.get("/training")
    assert status == 200
    assert '<form method="post" action="/training">' in page
    form = urlencode({"rounds": "1"}).encode()
    for headers in (
        {"Origin": "http://evil.example"},
        {"Sec_Fetch_Site": "cross-site"},
        {"Origin": "null"},
        {"Referer": "http://evil.example/page"},
    ):
        assert server.call("POST", "/training", form, **headers)[0] == 403
    for wrong in ({"rounds": 0}, {"epochs": "x"}, {"learning_rate": -1}, {"learningrate": 1}):
        assert server.train(**wrong)[0] == 422
    assert server.get("/training?start=1&rounds=1")[0] == 200
    assert server.status() == IDLE


@pytest.mark.slow
def test_an_aggregator_that_died_between_sessions_is_started_again_and_its_clients_register_again(
    server_of_one: Server,
):
    children = psutil.Process(server_of_one.process.pid).children(recursive=True)
    (aggregator,) = [child for child in children if child.name() == "aggregator"]
    aggregator.kill()
    wait_until(lambda: not aggregator.is_running(), "the end of the aggregator")
    wait_until(server_of_one.is_up, "its successor")
    server_of_one.train_a_round()


@pytest.mark.slow
def test_a_late_client_is_rejected_and_joins_the_next_session(tmp_path: Path):
    file = a_held_job(tmp_path, outside=1)
    hold = tmp_path / "hold-1-0"
    hold.touch()
    environment = {"PYTHONPATH": str(tmp_path)}
    with (
        serving(tmp_path / "served", str(file), "--late-joiners", "refuse", "--rounds", "1") as server,
        registered(tmp_path, server.url, 1, *TRAINS, **environment),
    ):
        assert server.train()[1]["clients"] == 1
        with hand_started(tmp_path, server.url, 1, *TRAINS, **environment) as (late,):
            late.wait_for_log("dismissed: LateJoiner: 'held started without this client and refuses late joiners'")
            hold.unlink()
            assert server.wait_for_session(1).rounds == 1
            assert server.train()[1]["clients"] == 2
            assert server.wait_for_session(2).rounds == 1
            late.wait_for_log("round 1: trained on")


@pytest.mark.slow
def test_a_session_needs_enough_clients_and_may_start_fresh(tmp_path: Path):
    options = ("--min-clients", "2", "--rounds", "1")
    with serving(tmp_path / "served", *options) as server, registered(tmp_path, server.url, 1):
        status, refused = server.train()
        assert (status, refused["detail"][:48]) == (503, "1 clients are registered, a session needs 2; sta")
        with registered(tmp_path, server.url, 1) as (second,):
            for number, is_new, continues in ((1, False, False), (2, False, True), (3, True, False)):
                assert server.train(new_model=is_new)[0] == 202
                assert (server.wait_for_session(number).before is not None) is continues
            second.process.terminate()
            assert second.process.wait(WAIT_SECONDS) == 0
        listed = json.loads(server.get("/clients")[1])["clients"]
        assert sorted(client["state"] for client in listed) == ["connected", "lost"], "the client reported its shutdown"


@pytest.mark.slow
def test_three_servers_start_by_themselves_and_continue_when_one_or_two_are_killed(tmp_path: Path):
    options = ("--replicas", "3", "--start-when-ready", "--min-clients", "2", "--join-wait-seconds", "1")
    with serving(tmp_path / "served", *options, "--rounds", "12") as server:
        urls = ",".join(f"http://127.0.0.1:{server.port + number}" for number in (1, 0, 2))
        with hand_started(tmp_path, urls, 2, **holding(tmp_path, 5, 10)) as (client, _):
            session = server.session(1)
            for committed, killed in ((2, 1), (7, 2)):
                wait_until(lambda committed=committed: session.committed() >= committed, f"round {committed}")
                children = psutil.Process(server.process.pid).children(recursive=True)
                servers = [child for child in children if child.name().startswith("aggregator")]
                servers.sort(key=lambda child: child.name() != leader_of(session))
                for each in servers[:killed]:
                    each.kill()
                (tmp_path / f"hold-{committed + 3}").unlink()
            assert server.wait_for_session(1).rounds == 12
            assert [record.round for record in records(session, leader_of(session))] == list(range(13))
            assert re.search(r"round \d+, 2 clients are connected", client.log())


FAST_POLLING = """
from fedjob_operator import _performer

_performer.ASK_SECONDS = 0.5
"""
"""A session looks for clients twice a second instead of every 5 s."""


@pytest.mark.slow
@pytest.mark.parametrize("is_new", [False, True])
def test_a_session_with_too_few_clients_waits_for_a_lost_one_or_a_new_one(tmp_path: Path, is_new: bool):
    file, variables = a_held_job(tmp_path, outside=2), running_first(tmp_path, FAST_POLLING)
    (tmp_path / "hold-1").touch()
    with (
        serving(tmp_path / "served", str(file), "--min-clients", "2", **variables) as server,
        registered(tmp_path, server.url, 2, *TRAINS, **variables) as (lost, _),
    ):
        assert server.train()[0] == 202
        lost.wait_for_log("round 1: training begins")
        lost.process.terminate()
        lost.process.wait()
        (tmp_path / "hold-1").unlink()
        wait_until(lambda: server.session(1).status().reason == "WaitingForClients", "that the session waits")
        port = free_port() if is_new else lost.port
        with hand_started(tmp_path, server.url, 1, *TRAINS, FEDJOB_PORT=str(port), **variables):
            assert server.wait_for_session(1).rounds == 2


@pytest.mark.slow
def test_clients_connect_with_tls_and_only_to_the_server_whose_certificate_they_know(tmp_path: Path):
    certificate, other = make_certificate(tmp_path), make_certificate(tmp_path, "other")
    wide = {"name": "mlp", "parameters": {"hiddenSizes": [4000]}}  # a megabyte, which takes a separate code path
    groups = [{"name": "clients", "external": {}}]
    file = write_manifest(
        tmp_path, manifest("wide", rounds=2, model=wide, data={"name": "digits"}, clientGroups=groups)
    )
    options = (str(file), "--tls-cert", str(certificate))
    with (
        serving(tmp_path / "served", *options, authority=certificate) as server,
        registered(tmp_path, server.url, 1, "--server-ca", str(certificate)),
        hand_started(tmp_path, server.url, 1, "--server-ca", str(other)) as (untrusting,),
    ):
        untrusting.wait_for_log("certificate verify failed")
        assert server.train()[1]["clients"] == 1
        assert server.wait_for_session(1).state == "Complete"


@pytest.mark.slow
def test_only_the_members_of_the_manifest_take_part_in_a_session(tmp_path: Path):
    names, certificate = ["hill", "bay"], str(make_certificate(tmp_path))
    for name in names:
        (tmp_path / name).write_text(f"key-of-{name}", encoding="utf-8")
    spec = {"rounds": 1, "model": {"name": "softmax"}, "data": {"name": "digits"}, "privacy": {"tls": True}}
    groups = [{"name": "sites", "external": {"members": names}}]
    file = str(write_manifest(tmp_path, manifest("named", clientGroups=groups, **spec)))
    with (
        serving(
            tmp_path / "served", file, "--tls-cert", certificate, authority=certificate, FEDJOB_MEMBER_TOKENS="."
        ) as server,
        ExitStack() as stack,
    ):
        stranger = ("POST", "/clients", b'{"boot_id": "stranger"}')
        assert server.call(*stranger)[0] == 401
        for name in reversed(names):
            assert "a session needs 2" in server.train()[1]["detail"]
            token = {"FEDJOB_REGISTRATION_TOKEN": f"key-of-{name}"}
            (client,) = stack.enter_context(hand_started(tmp_path, server.url, 1, "--server-ca", certificate, **token))
            client.wait_for_log(f"as client {names.index(name)}")
        server.train_a_round()
        assert [each.name for each in server.session(1).rounds()[1].contributors] == names
        assert server.call(*stranger)[0] == 401
    assert "TLS to members" in fedjob("describe", server.session(1).path, cwd=tmp_path).stdout
