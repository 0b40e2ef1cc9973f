"""examples/34-gateway, on the CRDs of the Gateway API and with Traefik as the gateway."""

import subprocess

import pytest
import requests

from tests.platforms.tools import find_program, go_module
from tests.support.cluster.daemons import Daemon
from tests.support.cluster.jobs import a_job
from tests.support.outside import hand_started
from tests.support.repository import ROOT
from tests.support.tcp_ports import free_port
from tests.support.waiting import wait_until

EXAMPLE = ROOT / "examples/34-gateway/gateway.yaml"
GROUP = "gateway.networking.k8s.io/v1"


def kubectl(server, *arguments, stdin=None):
    done = server.kubectl(*arguments, stdin=stdin)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.fixture(scope="module", autouse=True)
def _crds(api_server):
    kubectl(api_server, "create", "-f", go_module("sigs.k8s.io/gateway-api@v1.5.1") / "config/crd/standard")
    wait_until(lambda: api_server.kubectl("get", "gatewayclasses,gateways,httproutes").returncode == 0, "the CRDs")


@pytest.fixture
def port(api_server, tmp_path):
    """The port of a Traefik that implements the GatewayClass of the example."""
    program, port = find_program("traefik"), free_port()
    kind = {"apiVersion": GROUP, "kind": "GatewayClass", "metadata": {"name": "traefik"}}
    spec = {"controllerName": "traefik.io/gateway-controller"}
    api_server.request("POST", f"/apis/{GROUP}/gatewayclasses", kind | {"spec": spec}).ok()
    flags = [
        f"--entrypoints.members.address=127.0.0.1:{port}",
        "--entrypoints.members.transport.respondingtimeouts.readtimeout=0",
        "--providers.kubernetesgateway",
        "--global.checknewversion=false",
        "--global.sendanonymoususage=false",
    ]
    variables = {"KUBECONFIG": str(api_server.kubeconfig(tmp_path / "kubeconfig"))}
    daemon = Daemon.start([program, *flags], tmp_path / "traefik.log", environment=variables)
    yield port
    daemon.stop()


def publish_endpoints(cluster, home, name):
    """Do the work of the EndpointSlice controller. The type is FQDN, since IPv4 excludes the fake node's addresses."""
    service = cluster.api.get("services", home, name)["spec"]
    (pod,) = cluster.api.list("pods", home, labelSelector=",".join(map("=".join, service["selector"].items())))
    ports = {item["name"]: item["containerPort"] for item in pod["spec"]["containers"][0]["ports"]}
    endpoints = {
        "metadata": {"name": name, "labels": {"kubernetes.io/service-name": name}},
        "addressType": "FQDN",
        "endpoints": [{"addresses": [pod["status"]["podIP"]], "conditions": {"ready": True}}],
        "ports": [{"name": item["name"], "port": ports[item["targetPort"]]} for item in service["ports"]],
    }
    cluster.api.call("POST", f"/apis/discovery.k8s.io/v1/namespaces/{home}/endpointslices", endpoints)


def test_the_example_is_valid(api_server):
    shown = kubectl(api_server, "apply", "--dry-run=server", "--validate=strict", "-f", EXAMPLE)
    assert [line.partition(".")[0] for line in shown.splitlines()] == ["gateway", "httproute"]


def test_a_member_trains_through_the_gateway(cluster, home, port, tmp_path):
    key, certificate, url = tmp_path / "key", tmp_path / "certificate", f"https://localhost:{port}"
    request = ["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", key, "-out", certificate]
    names = ["-subj", "/CN=federation", "-addext", "subjectAltName=DNS:localhost"]
    subprocess.run(["openssl", *request, *names], check=True, capture_output=True)
    kubectl(
        cluster.server, "-n", home, "create", "secret", "tls", "federation-tls", "--cert", certificate, "--key", key
    )
    cluster.api.create("secrets", home, {"metadata": {"name": "door"}, "stringData": {"token": "let-me-in"}})
    members = {"name": "outside", "external": {"minClients": 1, "tokenSecretRef": {"name": "door"}}}
    cluster.submit(home, a_job("external", clientGroups=[members]))
    cluster.until_reason(home, "external", "AggregatorReady")
    publish_endpoints(cluster, home, "external-aggregator")
    local = EXAMPLE.read_text().replace("federation.example.org", "localhost").replace("port: 443", f"port: {port}")
    kubectl(cluster.server, "-n", home, "apply", "-f", "-", stdin=local)

    def is_routed():
        try:
            return requests.get(f"{url}/health", verify=str(certificate), timeout=10).ok
        except requests.RequestException:
            return False

    wait_until(is_routed, lambda: f"the route:\n{(tmp_path / 'traefik.log').read_text()}")
    with hand_started(tmp_path, url, 1, "--server-ca", str(certificate), FEDJOB_REGISTRATION_TOKEN="let-me-in"):
        assert cluster.until_phase(home, "external", "Complete")["rounds"]["committed"] == 2
