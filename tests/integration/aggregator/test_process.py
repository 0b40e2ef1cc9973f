"""The real aggregator process: startup, shutdown, and resuming from committed state."""

import resource
import signal
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from http.client import HTTPConnection

import numpy as np
import pytest

from fedjob_protocol._runtime.lifeline import EXIT_LIFELINE
from fedjob_protocol._runtime.process import EXIT_FATAL, EXIT_USAGE
from fedjob_protocol.config import Termination
from tests.integration.steering import running_first
from tests.support.aggregators import JOB, Aggregator, aggregator, delta, model
from tests.support.waiting import WAIT_SECONDS, wait_until

SIZE = 100_000  # large enough to be staged, small enough that nothing is compiled
MODEL = model(SIZE)


@pytest.mark.slow
def test_an_evaluation_that_is_posted_again_after_a_kill_counts_once(tmp_path):
    with aggregator(tmp_path) as program:
        program.initialise(MODEL)
        program.open(1, clients=1, expectsEvaluation=True)
        program.upload(1, 0, delta(1, SIZE))
        record = program.wait(1)["record"]
        program.kill()
    evaluation = {"jobUid": JOB, "term": 1, "digest": record["digest"], "metrics": {"accuracy": 0.5}, "best": True}
    for _ in range(2):
        with aggregator(tmp_path) as program:
            status, view = program.call("PUT", "/v1/rounds/1/evaluation", evaluation)
            assert (status, view["record"]["metrics"], view["record"]["best"]) == (200, {"accuracy": 0.5}, True)
            assert program.get("/v1/state")["best"]["digest"] == record["digest"]
            program.kill()
    assert len((tmp_path / "rounds.jsonl").read_text().splitlines()) == 2


def test_a_full_disk_error_delays_the_commit(tmp_path):
    with aggregator(tmp_path) as program:
        first = program.initialise(MODEL)
        program.open(1, clients=1)
        limits = resource.prlimit(program.process.pid, resource.RLIMIT_FSIZE, (100_000, resource.RLIM_INFINITY))
        assert program.upload(1, 0, delta(1, SIZE))[0] == 200
        wait_until(lambda: program.get("/v1/rounds/1")["storage"], "the storage error")
        view = program.get("/v1/rounds/1")
        assert (view["state"], "File too large" in view["storage"]["message"]) == ("Committing", True)
        assert program.get("/v1/state")["committed"]["digest"] == first["digest"]
        assert not list(tmp_path.glob("**/*.tmp"))
        resource.prlimit(program.process.pid, resource.RLIMIT_FSIZE, limits)
        assert program.wait(1)["record"]["parent"] == first["digest"]


def test_sigterm_stops_the_aggregator_cleanly_during_a_poll_and_an_upload(tmp_path):
    with aggregator(tmp_path, FEDJOB_IDLE_SECONDS="3600") as program:
        program.initialise(MODEL)
        program.open(1)
        connection = program.half_upload(1, 0, delta(1, SIZE))  # never ends, so the exit cannot have waited for it

        def wait() -> None:
            with suppress(ConnectionError):  # it may arrive after the signal
                program.wait(1)

        poll = threading.Thread(target=wait)
        poll.start()
        program.process.send_signal(signal.SIGTERM)
        assert program.process.wait(timeout=WAIT_SECONDS) == 0
        poll.join()
        connection.close()


def test_a_connection_that_was_accepted_just_before_sigterm_gets_its_answer(tmp_path):
    patient = "from fedjob_protocol._http import server; server.GRACE_SECONDS = 600"
    with (
        aggregator(tmp_path / "data", **running_first(tmp_path, patient)) as program,
        socket.create_connection(program.address) as new,
        closing(HTTPConnection(*program.address)) as used,
    ):
        used.request("GET", "/v1/state")
        used.getresponse().read()
        program.process.send_signal(signal.SIGTERM)
        assert used.sock.recv(1) == b"", "idle connections are closed"
        new.sendall(b"GET /v1/state HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert new.recv(12) == b"HTTP/1.1 200"


@pytest.mark.slow
def test_the_aggregator_dies_with_its_parent_even_while_compiling(tmp_path):
    with aggregator(tmp_path) as program:
        program.initialise({"a": np.zeros(300_000, np.float32)})
        program.process.stdin.close()
        assert program.process.wait(timeout=WAIT_SECONDS) == EXIT_LIFELINE


@pytest.mark.slow
def test_a_port_in_use_gives_a_one_line_error(tmp_path):
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        program = Aggregator(tmp_path, "--port", str(port))
        assert program.process.wait(timeout=WAIT_SECONDS) == EXIT_USAGE
        program.kill()
    assert len(program.errors) == 1
    assert f"cannot listen on 127.0.0.1:{port}" in program.errors[0]


@pytest.mark.slow
def test_another_jobs_folder_is_refused_with_its_reason(tmp_path):
    with aggregator(tmp_path / "data") as program:
        program.initialise(MODEL)
    log = tmp_path / "termination"
    program = Aggregator(tmp_path / "data", "--job-uid", "other", FEDJOB_TERMINATION_LOG=str(log))
    assert program.process.wait(timeout=WAIT_SECONDS) == EXIT_FATAL
    program.kill()
    termination = Termination.model_validate_json(log.read_text())
    assert (termination.reason, JOB in termination.message) == ("ForeignVolume", True)


LOGS_LOCKS = """
import logging

logging.getLogger("filelock").setLevel(logging.DEBUG)
logging.getLogger("filelock").addHandler(logging.FileHandler(__file__ + ".log"))
"""


@pytest.mark.slow
def test_a_successor_waits_until_its_predecessor_has_released_the_folder(tmp_path):
    folder, log = tmp_path / "data", tmp_path / "sitecustomize.py.log"

    def succeed():
        with aggregator(folder, **running_first(tmp_path, LOGS_LOCKS)) as second:
            return second.get("/v1/state")

    with ThreadPoolExecutor(1) as thread, aggregator(folder) as first:
        first.initialise(MODEL)
        state = thread.submit(succeed)
        wait_until(lambda: log.exists() and "not acquired" in log.read_text(), "the successor finds the folder locked")
        first.process.kill()
        assert state.result()["committed"]["round"] == 0


@pytest.mark.slow
def test_settings_come_from_the_environment_and_the_token_is_required(tmp_path):
    environment = {"FEDJOB_TOKEN": "secret", "FEDJOB_STAGING_BYTES": "0", "FEDJOB_LOG_LEVEL": "error"}
    with aggregator(tmp_path, **environment) as program:
        assert program.call("GET", "/v1/state")[0] == 401
        assert program.call("GET", "/v1/state", headers={"Fedjob-Token": "secret"})[0] == 200
        assert program.get("/health")["status"] == "ok"
        program.process.send_signal(signal.SIGTERM)
        assert program.process.wait(timeout=WAIT_SECONDS) == 0
    assert program.errors == []
