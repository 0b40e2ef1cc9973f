"""examples/34-gateway and 35-federation, on the CRDs of the Gateway API and with Traefik as the gateway."""

import subprocess
from base64 import b64decode
from contextlib import ExitStack

import pytest
import requests
import yaml

from tests.platforms.tools import find_program, go_module
from tests.support.cluster import hubs
from tests.support.cluster.daemons import Daemon
from tests.support.cluster.jobs import a_job
from tests.support.federations import SITES, Agent, confirm, write_patients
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
    kubectl(api_server, "delete", "backendtlspolicies,httproutes,gateways,gatewayclasses", "--all", "--all-namespaces")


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


def route(cluster, home, port, tmp_path, file, authority):
    """Apply a Gateway for localhost that verifies its backend with an authority, and return its URL and certificate."""
    name = next(yaml.safe_load_all(file.read_text()))["metadata"]["name"]
    key, certificate, url = tmp_path / "key", tmp_path / "certificate", f"https://localhost:{port}"
    request = ["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", key, "-out", certificate]
    names = ["-subj", "/CN=federation", "-addext", "subjectAltName=DNS:localhost"]
    subprocess.run(["openssl", *request, *names], check=True, capture_output=True)
    kubectl(cluster.server, "-n", home, "create", "secret", "tls", f"{name}-tls", "--cert", certificate, "--key", key)
    cluster.api.create("configmaps", home, {"metadata": {"name": f"{name}-authority"}, "data": {"ca.crt": authority}})
    local = file.read_text().replace(f"{name}.example.org", "localhost").replace("port: 443", f"port: {port}")
    kubectl(cluster.server, "-n", home, "apply", "-f", "-", stdin=local)

    def is_routed():
        try:
            return requests.get(f"{url}/health", verify=str(certificate), timeout=10).ok
        except requests.RequestException:
            return False

    wait_until(is_routed, lambda: f"the route:\n{(tmp_path / 'traefik.log').read_text()}")
    return url, certificate


@pytest.mark.parametrize("file", [EXAMPLE, hubs.EXAMPLE / "gateway.yaml"])
def test_the_example_is_valid(api_server, file):
    shown = kubectl(api_server, "apply", "--dry-run=server", "--validate=strict", "-f", file)
    assert [line.partition(".")[0] for line in shown.splitlines()] == ["gateway", "httproute", "backendtlspolicy"]


def test_a_member_trains_through_the_gateway(cluster, home, port, tmp_path):
    cluster.api.create("secrets", home, {"metadata": {"name": "door"}, "stringData": {"token": "let-me-in"}})
    members = {"name": "outside", "external": {"minClients": 1, "tokenSecretRef": {"name": "door"}}}
    cluster.submit(home, a_job("external", clientGroups=[members]))
    cluster.until_reason(home, "external", "AggregatorReady")
    publish_endpoints(cluster, home, "external-aggregator")
    (pod,) = cluster.pods(home, "external")
    secret = cluster.api.get("secrets", home, pod["metadata"]["annotations"]["fedjob.dev/reader-secret"])
    url, certificate = route(cluster, home, port, tmp_path, EXAMPLE, b64decode(secret["data"]["ca.crt"]).decode())
    with hand_started(tmp_path, url, 1, "--server-ca", str(certificate), FEDJOB_REGISTRATION_TOKEN="let-me-in"):
        assert cluster.until_phase(home, "external", "Complete")["rounds"]["committed"] == 2


def test_a_federation_runs_a_secure_study_through_the_gateway(cluster, home, port, call, tmp_path):
    heart, sites = hubs.Heart(cluster, home), SITES[:3]
    heart.create(**hubs.example("federation")["spec"] | {"url": f"https://localhost:{port}", "members": sites})
    assert call("federation", "invite", "heart", *sites, "-n", home).returncode == 0
    publish_endpoints(cluster, home, "heart-hub")
    authority = cluster.api.get("federations", home, "heart")["status"]["hub"]["authority"]
    url, certificate = route(cluster, home, port, tmp_path, hubs.EXAMPLE / "gateway.yaml", authority)
    assert requests.get(f"{url}/v1/federation", verify=str(certificate), timeout=10).status_code == 404
    with ExitStack() as stack:
        agents = {}
        for seed, name in enumerate(sites):
            file = write_patients(tmp_path / name / "patients.csv", seed)
            agent = Agent(file.parent, tmp_path / f"{name}.invitation", file, "--server-ca", certificate)
            agents[name] = stack.enter_context(agent)
        heart.until(holds=lambda status: status["summary"]["sites"] == "3/3")
        confirm(agents)
        study = "--federation", "heart", "--data", "patients", "--formula", "ill ~ age + sex + strata(.site)"
        for arguments in ("init", *study, "-n", home), ("submit", "job.yaml", "--set", "metadata.name=risk"):
            assert (done := call(*arguments)).returncode == 0, done.stderr
        assert "secureAggregation" in cluster.job(home, "risk")["spec"]["privacy"]
        cluster.until_phase(home, "risk", "Complete", seconds=300)
        assert all((agent.results("risk") / "report.html").stat().st_size for agent in agents.values())
