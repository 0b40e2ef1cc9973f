"""Setups of `fedjob server` and clients that are started by hand: ports, addresses, indices, order of starts."""

import json
import socket
from contextlib import ExitStack
from pathlib import Path

import numpy as np
import pytest

from tests.integration.manual.test_examples import EXAMPLES
from tests.integration.members.test_external_clients import TRAINS, a_job
from tests.integration.members.test_server import picture_of_a_seven, predict, registered, serving
from tests.support.outside import HandStarted, hand_started
from tests.support.tcp_ports import free_port

NUM_CLIENTS = 20


def is_free(port: int) -> bool:
    with socket.socket() as tried:
        return tried.connect_ex(("127.0.0.1", port)) != 0


@pytest.mark.slow
def test_clients_on_consecutive_ports_are_sampled_and_predict_with_the_final_model(tmp_path: Path):
    port = next(first for first in range(3000, 20000, 100) if all(map(is_free, range(first, first + NUM_CLIENTS + 1))))
    options = ("--rounds", "3", "--clients-per-round", str(NUM_CLIENTS // 2))
    with serving(tmp_path / "served", *options, port=port) as server, ExitStack() as stack:
        clients = [HandStarted(tmp_path, server.url, port=port + 1 + number) for number in range(NUM_CLIENTS)]
        for client in clients:
            stack.callback(client.kill)
        for client in clients:
            client.wait_for_log("201: registered with")
        assert server.train(epochs=2)[1]["clients"] == NUM_CLIENTS
        server.wait_for_session(1)
        rounds = [{item.client for item in record.contributors} for record in server.session(1).rounds()[1:]]
        assert [len(clients) for clients in rounds] == [NUM_CLIENTS // 2] * 3
        examples = {item.examples for record in server.session(1).rounds()[1:] for item in record.contributors}
        assert max(examples) - min(examples) <= 1, "the data are divided equally"
        assert len(set.union(*rounds)) > NUM_CLIENTS // 2, "others are selected in each round"
        picture = picture_of_a_seven(tmp_path)
        answers = [predict(client.url, picture) for client in clients]
        assert {answer["round"] for answer in answers} == {3}
        assert len({str(answer["probabilities"]) for answer in answers}) == 1


@pytest.mark.slow
def test_a_server_starts_after_the_wait_with_the_clients_that_came_meanwhile(tmp_path: Path):
    options = ("--rounds", "5", "--start-when-ready", "--join-wait-seconds", "10")
    with (
        serving(tmp_path / "served", *options) as server,
        registered(tmp_path, server.url, 1),
        registered(tmp_path, server.url, 1),
    ):
        session = server.wait_for_session(1)
        assert (session.clients, session.rounds) == (2, 5)


@pytest.mark.slow
def test_a_client_has_the_data_of_its_index_even_if_others_are_missing(tmp_path: Path):
    by_label = ("--set", "spec.data.partition={scheme: ByLabel}")
    options = (str(EXAMPLES / "31-server.yaml"), *by_label, "--places", "5", "--join-wait-seconds", "0")
    with (
        serving(tmp_path / "served", *options) as server,
        registered(tmp_path, server.url, 1, "--index", "3"),
        registered(tmp_path, server.url, 1, "--index", "1"),
    ):
        server.train_a_round()
        record = server.session(1).rounds()[1]
    digits = {item.client: set(np.flatnonzero(item.labels)) for item in record.contributors}
    assert digits == {1: {1, 6}, 3: {3, 8}}


@pytest.mark.slow
def test_nodes_have_addresses_of_their_own_and_the_same_port(tmp_path: Path):
    port, hosts, clients = free_port(), ("127.0.0.2", "127.0.0.3"), []
    with ExitStack() as stack:
        for host in hosts:
            own = {
                "CLIENT_URL": f"http://{host}:{port}",
                "FEDJOB_PORT": str(port),
                "XDG_STATE_HOME": str(tmp_path / host),
            }
            started = hand_started(tmp_path, f"http://127.0.0.4:{port}", 1, "--host", host, **own)
            clients += stack.enter_context(started)
        for client in clients:
            client.wait_for_log("failed, retrying: ")
        server = stack.enter_context(serving(tmp_path / "served", "--rounds", "1", host="127.0.0.4", port=port))
        for client in clients:
            client.wait_for_log("201: registered with")
        listed = json.loads(server.get("/clients")[1])["clients"]
        assert {client["client_url"] for client in listed} == {f"http://{host}:{port}" for host in hosts}
        assert server.train()[1]["clients"] == 2
        server.wait_for_session(1)


@pytest.mark.slow
def test_only_a_client_that_crashed_in_a_round_has_to_be_started_again(tmp_path: Path):
    hold, variables = tmp_path / "hold-1", {"PYTHONPATH": str(tmp_path)}
    hold.touch()
    with (
        serving(tmp_path / "served", str(a_job(tmp_path))) as server,
        registered(tmp_path, server.url, 2, *TRAINS, **variables) as (crashed, _),
    ):
        assert server.train()[1]["clients"] == 2
        crashed.wait_for_log("round 1: training begins")
        crashed.kill()
        variables["FEDJOB_PORT"] = str(crashed.port)
        with hand_started(tmp_path, server.url, 1, *TRAINS, **variables) as (again,):
            again.wait_for_log("round 1: training begins")
            hold.unlink()
            server.wait_for_session(1)
    assert [len(record.contributors) for record in server.session(1).rounds()] == [1, 2, 2]


def test_a_server_address_without_a_port_defaults_to_port_5000(tmp_path: Path):
    with hand_started(tmp_path, "", 1, CLIENT_URL="http://127.0.0.1:5001") as (client,):
        client.wait_for_log("http://127.0.0.1:5000")
