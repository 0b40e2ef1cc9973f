"""docs/concepts/lab.md: the shell blocks run against a real lab and produce the documented output."""

import http.client
import json
import os
import re
import shutil
import signal
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path
from statistics import fmean

import psutil
import pytest
import requests

from fedjob._cli.commands.running import lab_command
from tests.support.repository import ROOT, blocks, section
from tests.support.runs import FEDJOB, PROGRAMS, assert_gone, environment
from tests.support.tcp_ports import free_port
from tests.support.waiting import wait_until

PAGE = ROOT / "docs/concepts/lab.md"
CLIENTS = (8001, 8002, 8003)
AGGREGATOR = 9000
METRICS = 9190
SAME_PORTS = {str(port): str(port) for port in (*CLIENTS, AGGREGATOR, METRICS + 1)}
"""For a lab at the ports of the page."""


def ports_of_a_lab() -> dict[str, int]:
    return {option: free_port() for option in ("--client-port", "--aggregator-port", "--metrics-port")}


def arguments(ports: dict[str, int]) -> list[str]:
    return [str(part) for pair in ports.items() for part in pair]


@pytest.fixture(scope="module")
def lab() -> Iterator[dict[str, str]]:
    """A running lab, as a mapping from documented to actual ports."""
    ports = ports_of_a_lab()
    clients = [ports["--client-port"] + number for number in range(3)]
    here = (*clients, ports["--aggregator-port"], ports["--metrics-port"] + 1)
    with subprocess.Popen(
        ["make", "lab", "--old-file=.venv/.run", f"BIN={PROGRAMS}", f"ARGS={' '.join(arguments(ports))}"],
        cwd=ROOT,
        env=environment(),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as process:
        try:
            assert process.stdout is not None
            if not any(line.startswith("Ctrl-C") for line in process.stdout):
                raise AssertionError("the lab ended")
            yield dict(zip(SAME_PORTS, map(str, here), strict=True))
            programs = psutil.Process(process.pid).children(recursive=True)
            os.killpg(process.pid, signal.SIGINT)  # as Ctrl-C does
            assert_gone(programs)
        finally:
            os.killpg(process.pid, signal.SIGKILL)


def run_as_printed(block: str, lab: dict[str, str]) -> str:
    """Run a block of the page, with the ports of this lab."""
    assert shutil.which("curl"), "this test needs curl"
    script = re.sub(rf"\b({'|'.join(lab)})\b", lambda match: lab[match[0]], block)
    done = subprocess.run(
        ["bash", "-euo", "pipefail", "-c", script], capture_output=True, text=True, timeout=60, check=False
    )
    assert done.returncode == 0, done.stderr + block
    return done.stdout


def numbers(name: str, output: str) -> list[float]:
    return [float(value) for value in re.findall(rf'"{name}": ?(-?[0-9.e-]+)', output)]


def by_rounds(output: str) -> list[tuple[float, float]]:
    return [(float(w), float(b)) for w, b in re.findall(r"^round \d: w = (\S+), b = (\S+)$", output, re.MULTILINE)]


def printed(heading: str) -> list:
    """Return the documented output. The last digits may differ between CPU types."""
    return [pytest.approx(pair, rel=1e-4) for pair in by_rounds(section(PAGE, heading))]


def block_of(heading: str, number: int = 0) -> str:
    return re.findall(r"^```bash\n(.*?)^```", section(PAGE, heading), re.MULTILINE | re.DOTALL)[number]


def check_one_round(lab: dict[str, str]) -> None:
    """Run the page's curl commands."""
    health, default, trained, mean = [
        run_as_printed(block_of("One round with curl", number), lab) for number in range(4)
    ]
    assert health.count('"status":"ok"') + health.count('"status": "ok"') == 2
    assert all(abs(w - 3.5) < 0.1 for w in numbers("w", default))
    assert all(abs(b - 2) < 0.1 for b in numbers("b", default))
    assert len(set(numbers("w", default))) == 3, "each client has its own data"
    assert numbers("w", trained)[0] == pytest.approx(3.5, abs=0.1)
    assert numbers("b", trained)[0] == pytest.approx(1.27, abs=0.07)
    assert numbers("global_w", mean) == pytest.approx([3.5])
    assert numbers("global_b", mean) == pytest.approx([1.27])
    metrics = run_as_printed("curl -sf http://127.0.0.1:9191/metrics", lab)
    assert re.search(r'^fedjob_client_trainings_total\{backend="cpu"\} [1-9]', metrics, re.MULTILINE)
    assert 'fedjob_client_metric{metric="loss"} 0.' in metrics


def test_one_round_by_hand(lab):
    check_one_round(lab)


def test_without_options_the_lab_has_the_ports_of_the_page():
    defaults = {option.name: option.default for option in lab_command.params}
    found = [defaults[name] for name in ("clients", "client_port", "aggregator_port", "metrics_port")]
    assert found == [len(CLIENTS), CLIENTS[0], AGGREGATOR, METRICS]


@pytest.mark.parametrize(
    "headers", [{}, {"Content-Type": "application/x-www-form-urlencoded"}], ids=["requests", "PowerShell"]
)
def test_one_round_by_a_script(lab, headers):
    urls = [f"http://127.0.0.1:{lab[str(port)]}" for port in (*CLIENTS, AGGREGATOR)]
    updates = [requests.post(f"{url}/train", headers=headers, timeout=60).json() for url in urls[:-1]]
    mean = requests.post(f"{urls[-1]}/aggregate", json={"clients": updates}, headers=headers, timeout=60).json()
    for name in ("w", "b"):
        assert mean[f"global_{name}"] == pytest.approx(fmean(update[name] for update in updates))


def test_several_rounds_match_the_derivation(lab):
    rounds = by_rounds(run_as_printed(block_of("Several rounds"), lab))
    assert len(rounds) == 5
    for number, (w, b) in enumerate(rounds, start=1):
        assert w == pytest.approx(3.5, abs=0.05)
        assert b == pytest.approx(2 * (1 - 0.98 ** (50 * number)), abs=0.06)
    assert rounds == printed("Several rounds")


def test_the_table_of_the_derivation_is_right():
    (row,) = re.findall(r"^\| b \| (.+) \|$", PAGE.read_text(encoding="utf-8"), re.MULTILINE)
    assert [float(value) for value in row.split(" | ")] == [
        pytest.approx(2 * (1 - 0.98 ** (50 * number)), abs=5e-4) for number in range(1, 6)
    ]


def test_logistic_regression_finds_the_probability_of_the_labels(lab):
    linear = r"\"epochs\": 50, \"learning_rate\": 0.01"
    logistic = r"\"model\": \"logistic\", \"epochs\": 200, \"learning_rate\": 0.1"
    loop = block_of("Several rounds").replace(linear, logistic)
    rounds = by_rounds(run_as_printed(loop, lab))
    assert len(rounds) == 5
    w, b = rounds[-1]
    assert w == pytest.approx(1.5, abs=0.2)
    assert b == pytest.approx(-0.75, abs=0.2)
    assert rounds == printed("Logistic regression")


def test_every_shell_block_of_the_page_was_run():
    run = [block_of("One round with curl", number) for number in range(4)]
    run.append(block_of("Several rounds"))
    assert blocks(PAGE, "bash") == run


@pytest.mark.parametrize("option", ["--client-port", "--aggregator-port", "--metrics-port"])
def test_a_port_in_use_is_reported_with_the_option_that_changes_it(option):
    ports = ports_of_a_lab()
    taken = ports[option] + (0 if option == "--aggregator-port" else 2)
    with socket.socket() as other:
        other.bind(("127.0.0.1", taken))
        other.listen()
        done = subprocess.run(
            [FEDJOB, "lab", *arguments(ports)],
            env=environment(),
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )
    assert done.returncode == 1
    error = f"fedjob: cannot listen on 127.0.0.1:{taken}: Address already in use; choose another port with {option}\n"
    assert done.stderr == error


@pytest.mark.parametrize(
    ("method", "path"), [("GET", "/health"), ("POST", "/train"), ("GET", "/v1/state"), ("GET", "/")]
)
def test_dns_rebinding_reaches_no_program_of_the_lab(lab, method, path):
    for port in [lab[str(port)] for port in (*CLIENTS, AGGREGATOR)]:
        for host, refused in (("evil.example", True), (f"evil.example:{port}", True), (f"localhost:{port}", False)):
            connection = http.client.HTTPConnection("127.0.0.1", int(port), timeout=30)
            connection.request(method, path, headers={"Host": host, "Fedjob-Protocol": "3"})
            assert (connection.getresponse().status == 403) == refused
            connection.close()


@pytest.mark.slow
def test_uvicorn_serves_a_client_too_and_reloads_it(tmp_path: Path):
    port, code, log = free_port(), tmp_path / "code.py", tmp_path / "log"
    train = ["curl", "-s", "--retry", "120", "--retry-connrefused", "--retry-delay", "1", "-X", "POST"]
    command = [PROGRAMS / "uvicorn", "fedjob_client.app:create_app", "--factory", "--reload", "--port", str(port)]

    def backend() -> str:
        done = subprocess.run([*train, f"http://127.0.0.1:{port}/train"], capture_output=True, check=True)
        return json.loads(done.stdout)["backend"]

    def has_reloaded() -> bool:
        """Change the code until uvicorn notices. Then wait for the new worker: the old one drops connections."""
        text = log.read_text(encoding="utf-8")
        if "Reloading" not in text:
            code.touch()
        return text.count("Application startup complete") > 1

    with (
        log.open("wb") as errors,
        subprocess.Popen(command, cwd=tmp_path, env=environment(), stderr=errors, start_new_session=True) as process,
    ):
        try:
            assert backend() == "cpu"
            wait_until(has_reloaded, "a new worker has started")
            assert backend() == "cpu"
        finally:
            os.killpg(process.pid, signal.SIGKILL)
