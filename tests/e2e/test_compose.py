"""The lab in containers, started with docker compose."""

import json
import urllib.request
from collections.abc import Iterator

import pytest

from tests.e2e.jobs import JOB_SECONDS
from tests.integration.manual.test_lab import (
    AGGREGATOR,
    CLIENTS,
    SAME_PORTS,
    block_of,
    by_rounds,
    check_one_round,
    printed,
    run_as_printed,
)
from tests.support.kubectl import command
from tests.support.repository import ROOT
from tests.support.waiting import wait_until
from tests.unit.repo.test_compose import compose_is_installed

COMPOSE = ("docker", "compose", "--project-name", "fedjob-e2e")
SERVER = f"http://127.0.0.1:{AGGREGATOR}"


@pytest.fixture
def lab(loaded_images: dict[str, str]) -> Iterator[None]:
    """Four containers of the images that were built for these tests."""
    if not compose_is_installed():
        pytest.skip("no docker compose on this machine")
    for program in ("client", "server"):
        built = loaded_images["client"].replace("/client:", f"/{program}:")
        command("docker", "tag", built, f"fedjob.invalid/{program}:lab")
    command(*COMPOSE, "up", "--detach", "--no-build", cwd=ROOT)
    try:
        yield
    finally:
        command(*COMPOSE, "down", "--volumes", cwd=ROOT)


def get(path: str) -> str:
    """Return the server's response to a terminal client, or an empty one before it listens."""
    request = urllib.request.Request(SERVER + path, headers={"Accept": "text/plain"})
    try:
        with urllib.request.urlopen(request, timeout=60) as answer:
            text: str = answer.read().decode()
            return text
    except OSError:
        return ""


def post(url: str, body: object) -> bytes:
    """Send JSON, and return the answer."""
    request = urllib.request.Request(url, json.dumps(body).encode(), {"Content-Type": "application/json"})
    with urllib.request.urlopen(request, timeout=60) as answer:
        return answer.read()


@pytest.mark.usefixtures("lab")
def test_clients_train_for_curl_and_for_a_session() -> None:
    wait_until(lambda: get("/clients").count('"connected"') == len(CLIENTS), "three clients", JOB_SECONDS)
    check_one_round(SAME_PORTS)
    assert by_rounds(run_as_printed(block_of("Several rounds"), SAME_PORTS)) == printed("Several rounds")
    assert json.loads(post(f"{SERVER}/training", {"rounds": 2}))["clients"] == len(CLIENTS)
    finished = "session 1 has finished"
    wait_until(lambda: finished in command(*COMPOSE, "logs", "server", cwd=ROOT), finished, JOB_SECONDS)
    wait_until(lambda: "Status: IDLE" in get("/"), "an idle server")
    assert json.loads(post(f"{SERVER}/predict", {"inputs": [[0.0] * 64]}))["round"] == 2
