"""Real programs with a metrics port, scraped as Prometheus does."""

import re
import socket
import urllib.request
from contextlib import ExitStack
from urllib.parse import urlsplit

import numpy as np
import psutil
import pytest
from prometheus_client.parser import text_string_to_metric_families

from fedjob_protocol._codes.routes import __version__
from fedjob_protocol._http.threaded_server import MAX_CONNECTIONS, MAX_HEAD_BYTES
from fedjob_protocol._numerics.tensors import encode
from fedjob_protocol._runtime.process import EXIT_USAGE
from tests.integration.client_support import a_client, a_config, an_aggregator, an_api
from tests.support.aggregators import Aggregator, aggregator, delta, model
from tests.support.waiting import WAIT_SECONDS, wait_until

URL = re.compile(r"metrics at (\S+)")


def announced(lines):
    """Return the address from the log, which may lag behind the program's announcement."""
    return wait_until(lambda: URL.search("".join(lines())), "the address in the log")[1]


def scrape(url):
    with urllib.request.urlopen(url, timeout=WAIT_SECONDS) as response:
        assert response.headers["Content-Type"].startswith("text/plain")
        families = list(text_string_to_metric_families(response.read().decode()))
    return {
        (sample.name, *sorted(sample.labels.values())): sample.value for family in families for sample in family.samples
    }


def test_an_aggregator_counts_rounds_updates_and_bytes(tmp_path):
    with aggregator(tmp_path, "--metrics-port", "0", FEDJOB_TOKEN="") as program:
        url = announced(lambda: program.errors)
        before = scrape(url)
        assert before["fedjob_aggregator_build_info", __version__] == 1
        assert before["fedjob_aggregator_committed_round",] == -1
        assert before["fedjob_aggregator_updates_refused_total", "non-finite"] == 0

        program.initialise(model())
        program.open(1)
        for client in range(3):
            assert program.upload(1, client, delta(client))[0] == 200
        program.wait(1)
        program.open(2)
        bad = delta(float("nan"))
        assert program.upload(2, 0, bad)[0] == 422
        after = scrape(url)

    assert after["fedjob_aggregator_rounds_committed_total",] == 1
    assert after["fedjob_aggregator_committed_round",] == 1
    assert after["fedjob_aggregator_round_seconds_count",] == 1
    assert after["fedjob_aggregator_round_seconds_sum",] >= after["fedjob_aggregator_commit_seconds_sum",] > 0
    assert after["fedjob_aggregator_updates_accepted_total",] == 4  # the initial model is one
    assert after["fedjob_aggregator_updates_refused_total", "non-finite"] == 1
    assert after["fedjob_aggregator_updates_refused_total", "truncated"] == 0
    received = 3 * len(delta(1)) + len(bad)
    assert after["fedjob_aggregator_received_bytes_total",] > received  # and the initial model
    assert after["fedjob_aggregator_open_uploads",] == 0
    assert 0 < after["fedjob_aggregator_disk_free_bytes",] < after["fedjob_aggregator_disk_total_bytes",]
    assert after["process_resident_memory_bytes",] > 1 << 20


@pytest.mark.slow
def test_an_aggregator_reports_its_resumed_round_and_open_uploads(tmp_path):
    with aggregator(tmp_path) as program:
        program.initialise(model())
    with aggregator(tmp_path, "--metrics-port", "0") as program:
        url = announced(lambda: program.errors)
        assert scrape(url)["fedjob_aggregator_committed_round",] == 0
        program.open(1)
        with program.half_upload(1, 0, delta(1)):
            wait_until(lambda: scrape(url)["fedjob_aggregator_open_uploads",] == 1, "an open upload")
        wait_until(lambda: scrape(url)["fedjob_aggregator_open_uploads",] == 0, "its end")


@pytest.mark.slow
def test_a_disconnected_scraper_does_not_block_the_next_one(tmp_path):
    with aggregator(tmp_path, "--metrics-port", "0") as program:
        url = announced(lambda: program.errors)
        host, port = url.removeprefix("http://").removesuffix("/metrics").split(":")
        for request in (b"", b"GET /metr", b"\x00" * 100 + b"\r\n\r\n", b"GET /metrics HTTP/1.1\r\n\r\n"):
            with socket.create_connection((host, int(port))) as connection:
                connection.sendall(request)
        with socket.create_connection((host, int(port)), WAIT_SECONDS) as connection:  # a head that does not end
            head = b"Accept: application/openmetrics-text;version=abc\r\nLong: ".ljust(MAX_HEAD_BYTES, b"x")
            connection.sendall(b"GET /metrics HTTP/1.1\r\n" + head)
            assert connection.recv(5) == b"HTTP/"
        assert scrape(url)["fedjob_aggregator_committed_round",] == -1
        assert not [line for line in program.errors if "Traceback" in line]


@pytest.mark.slow
def test_silent_connections_take_a_limited_number_of_threads_for_a_limited_time(tmp_path):
    with aggregator(tmp_path, "--metrics-port", "0") as program, ExitStack() as stack:
        url, process = announced(lambda: program.errors), psutil.Process(program.process.pid)
        address, before = ("127.0.0.1", urlsplit(url).port), process.num_threads()
        silent = [
            stack.enter_context(socket.create_connection(address, WAIT_SECONDS)) for _ in range(4 * MAX_CONNECTIONS)
        ]
        assert scrape(url)["fedjob_aggregator_committed_round",] == -1
        assert process.num_threads() < before + 2 * MAX_CONNECTIONS
        assert {connection.recv(1) for connection in silent} == {b""}
        assert not [line for line in program.errors if "Traceback" in line]


@pytest.mark.slow
def test_without_a_metrics_port_nothing_listens_and_a_taken_one_is_reported(tmp_path):
    with aggregator(tmp_path / "none") as program:
        assert not URL.search("".join(program.errors))
    with socket.create_server(("127.0.0.1", 0)) as taken:
        program = Aggregator(tmp_path / "taken", FEDJOB_METRICS_PORT=str(taken.getsockname()[1]))
        try:
            assert program.process.wait(WAIT_SECONDS) == EXIT_USAGE
        finally:
            program.kill()
    assert "--metrics-port" in program.errors[-1]


async def test_a_client_counts_trainings_outcomes_and_bytes(tmp_path):
    with a_client(tmp_path, a_config(), "--metrics-port", "0") as client:
        url = announced(lambda: [(tmp_path / "log").read_text()])
        assert scrape(url)["fedjob_client_tasks_total", "Failed"] == 0
        async with an_aggregator() as remote, an_api(client.url) as api:
            await api.train(1, remote.task(1))
            await api.until(1, "Reported")
            await api.train(2, remote.task(2, fail=True))
            await api.until(2, "Failed")
            assert (await api.call("POST", "/v1/steps?wait=20", remote.evaluation(0)))[0] == 200
            model = remote.model
        seen = scrape(url)
    assert seen["fedjob_client_build_info", __version__] == 1
    assert seen["fedjob_client_trainings_total", "cpu"] == 2
    assert seen["fedjob_client_trainings_total", "gpu"] == 0
    assert seen["fedjob_client_training_seconds_count",] == 2
    assert seen["fedjob_client_tasks_total", "Reported"] == 1
    assert seen["fedjob_client_tasks_total", "Failed"] == 1
    assert seen["fedjob_client_evaluations_total", "Done"] == 1
    assert seen["fedjob_client_evaluation_seconds_count",] == 1
    assert seen["fedjob_client_received_bytes_total",] == len(model)  # the second task began with the same model
    assert seen["fedjob_client_sent_bytes_total",] == len(encode({"w": np.ones(4, np.float32)}))
    assert seen["process_resident_memory_bytes",] > 1 << 20
