"""IPv6 and dual stack, with real sockets on loopback."""

import json
import secrets
import socket
from contextlib import closing

import pytest

from fedjob._engine.security import parse_address
from fedjob._errors import UsageError
from fedjob_operator._health import HealthServer, ProbeResult
from fedjob_protocol._http.metrics import program_registry, serve_metrics
from fedjob_protocol._runtime.process import CannotListenError, listen, loopback_for
from tests.integration.steering import held_job
from tests.support.certificates import make_certificate
from tests.support.laptop import Laptop, fetch
from tests.support.runs import REPOSITORY, Folder
from tests.support.tcp_ports import free_port
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.integration, pytest.mark.skipif(loopback_for("::") != "::1", reason="needs IPv6 loopback")]
BOTH = ["127.0.0.1", "[::1]"]


@pytest.fixture
def machine(tmp_path):
    with Laptop(tmp_path) as laptop:
        yield laptop


def healthy():
    return ProbeResult(ok=True, message="alive")


@pytest.mark.parametrize(
    ("host", "pod", "reached"),
    [
        ("0.0.0.0", "", ["127.0.0.1"]),
        ("0.0.0.0", "10.244.0.7", ["127.0.0.1"]),
        ("0.0.0.0", "fd00::7", BOTH),
        ("0.0.0.0", "10.244.0.7,fd00::7", BOTH),
        ("127.0.0.1", "fd00::7", ["127.0.0.1"]),
        ("::", "", BOTH),
        ("::1", "", ["[::1]"]),
    ],
)
def test_probes_and_metrics_answer_in_the_families_of_host_and_pod(monkeypatch, host, pod, reached):
    monkeypatch.setenv("FEDJOB_POD_IPS", pod)
    with (
        closing(HealthServer(host, free_port(), alive=healthy, ready=healthy)) as health,
        closing(serve_metrics(program_registry("test"), host, free_port())) as metrics,
    ):
        for server, path, text in ((health, "readyz", "alive"), (metrics, "metrics", "test_build_info")):
            for address in reached:
                assert text in fetch(f"http://{address}:{server.server_port}/{path}")
            for address in {*BOTH} - {*reached}:
                with pytest.raises(ConnectionRefusedError):
                    socket.create_connection((address.strip("[]"), server.server_port))


def test_errors_write_addresses_in_brackets():
    with listen("::1", 0) as taken, pytest.raises(CannotListenError, match=r"on \[::1\]:\d+: .* --health-port"):
        HealthServer("::1", taken.getsockname()[1], alive=healthy, ready=healthy)
    with pytest.raises(UsageError, match=r"\[::1\]:9000"):
        parse_address("::1")


@pytest.mark.slow
def test_an_aggregator_in_a_dual_stack_pod_knows_members_of_both_families(machine, tmp_path):
    port = free_port()
    token, member = secrets.token_hex(), {"FEDJOB_REGISTRATION_TOKEN": secrets.token_hex()}
    pod = {**member, "FEDJOB_TOKEN": token, "FEDJOB_HOST": "0.0.0.0", "FEDJOB_POD_IPS": "10.244.0.7,fd00::7"}
    machine.python("-m", "fedjob_aggregator", "--port", port, "--dir", tmp_path / "data", "--sessions", **pod).shows(
        "listening"
    )
    for address in BOTH:
        machine.python(
            "-m", "fedjob_client", "--host", "::1", "--port", 0, "--server-url", f"http://{address}:{port}", **member
        )

    def hosts():
        return sorted(
            client["host"] for client in json.loads(fetch(f"http://[::1]:{port}/clients", token=token))["clients"]
        )

    wait_until(lambda: len(hosts()) == 2, "both members")
    assert hosts() == ["127.0.0.1", "::1"]


def test_a_job_with_standbys_has_the_same_model_over_ipv6(machine, tmp_path):
    file = held_job(tmp_path, {"replicas": 2})
    machine.fedjob("run", file, "--dir", "four").ends()
    machine.fedjob(
        "run", file, "--dir", "six", "--listen", f"[::1]:{free_port()}", "--set", "spec.aggregator.replicas=3"
    ).ends()
    six = Folder(tmp_path / "six")
    assert six.status().model.digest == Folder(tmp_path / "four").status().model.digest
    assert "serving at http://[::1]:" in six.log("client-0")
    assert not any("127.0.0.1" in log.read_text(encoding="utf-8") for log in (six.path / "logs").iterdir())


@pytest.mark.slow
def test_a_server_with_tls_trains_with_a_member_over_ipv6(machine, tmp_path):
    port, pem = free_port(), make_certificate(tmp_path, host="::1")
    session = (
        REPOSITORY / "examples" / "31-server.yaml",
        "--min-clients",
        1,
        "--start-when-ready",
        "--set",
        "spec.joinWaitSeconds=1",
    )
    server = machine.fedjob("server", "--host", "::1", "--port", port, "--tls-cert", pem, *session)
    server.shows(f"serving at https://[::1]:{port}")
    machine.python("-m", "fedjob_client", "--port", 0, "--server-url", f"https://[::1]:{port}", "--server-ca", pem)
    server.shows("session 1 has finished")
    assert "session 1: Complete" in server.output
