"""examples/35-federation: a hub on the cluster, with agents outside it and one as a Deployment."""

import hashlib
import json
from contextlib import ExitStack, contextmanager

import pytest
import yaml

from tests.e2e.gpus import all_names, devices_of
from tests.e2e.hubs import coordinate, free_node_port, node_address
from tests.e2e.installation import OPERATOR_SELECTOR
from tests.e2e.jobs import is_complete
from tests.e2e.sites import give_consent
from tests.support.certificates import make_certificate
from tests.support.cluster.hubs import EXAMPLE, a_federation, example
from tests.support.federations import (
    SITES,
    Agent,
    at_each,
    confirm,
    listening_digest,
    study_files,
    write_patients,
)
from tests.support.kubectl import condition
from tests.support.silence import is_pulse
from tests.support.waiting import wait_until

STUDY_SECONDS = 480.0


@pytest.fixture
def address(kubectl):
    return node_address(kubectl)


def on_node_port(kubectl, address, **spec):
    port = free_node_port(kubectl)
    kubectl.apply(a_federation(url=f"https://{address}:{port}", service={"type": "NodePort", "nodePort": port}, **spec))


def until(kubectl, holds, what):
    def status():
        return kubectl.get("federation", "heart").get("status", {})

    return wait_until(lambda: (found := status()) and holds(found) and found, lambda: f"{what}: {status()}", 240)


def awaits(waiting_for):
    return lambda status: [job.get("waitingFor") for job in status["jobs"]] == [waiting_for]


@contextmanager
def held_in_a_round(agent):
    """Stop a site's member after its first sums, so that the study cannot end meanwhile."""
    wait_until(lambda: any(line["task"] == "analyse" for line in agent.audit()), "a round", STUDY_SECONDS)
    (member,) = [child for child in agent.children() if not is_pulse(child)]
    member.suspend()
    try:
        yield
    finally:
        member.resume()


def test_a_secure_study_survives_hub_and_operator_and_has_the_digest_of_listen(
    kubectl, installation, address, tmp_path
):
    files = study_files(tmp_path / "data")
    on_node_port(kubectl, address, members=SITES)
    coordinate(kubectl, tmp_path, "federation", "invite", "heart", *SITES)
    with ExitStack() as stack:
        agents = {
            name: stack.enter_context(Agent(tmp_path / name, tmp_path / f"{name}.invitation", file, approval="Ask"))
            for name, file in files.items()
        }
        stack.callback(lambda: print(*(agent.log()[-3000:] for agent in agents.values())))
        joined = until(kubectl, lambda status: status["summary"]["sites"] == "4/4", "four sites")
        assert all(site["version"] and site["lastContact"] for site in joined["sites"])
        confirm(agents)
        kubectl("apply", "-f", EXAMPLE / "job.yaml")
        until(kubectl, awaits(", ".join(f"{name} (AwaitingApproval)" for name in SITES)), "the question")
        assert kubectl.names("pods") == {"heart-hub"}
        at_each(agents.values(), "approve", "risk")

        with held_in_a_round(agents["north"]):
            kubectl("delete", "pod", "heart-hub")
            installation.kubectl("delete", "pod", "-l", OPERATOR_SELECTOR)
            assert not is_complete(kubectl.status("risk"))
        digest = kubectl.wait_for_job("risk", is_complete, "Complete", STUDY_SECONDS)["model"]["digest"]
        for agent in agents.values():
            results = agent.results("risk")
            assert f"sha256:{hashlib.sha256((results / 'model.safetensors').read_bytes()).hexdigest()}" == digest
            assert "ill ~ age" in (results / "report.html").read_text(encoding="utf-8")
    assert [name for name in kubectl.names("secrets") if name.endswith("registration")] == []
    assert listening_digest(tmp_path / "listen", example("job"), files) == digest


def test_a_site_runs_as_a_deployment_with_a_gpu_and_the_hub_with_a_certificate(
    kubectl, loaded_images, plugin, address, tmp_path
):
    def at_site(*arguments):
        return kubectl("exec", "deployment/agent", "--", "fedjob-client", *arguments)

    on_node_port(kubectl, address, members=["north"], tlsSecretRef={"name": "public"})
    missing = until(kubectl, lambda status: status["reason"] == "VolumeMountFailed", "the cause")
    assert 'secret "public" not found' in condition(missing, "Ready")["message"]
    certificate = make_certificate(tmp_path, host=address).with_suffix(".crt")
    kubectl("create", "secret", "tls", "public", "--cert", certificate, "--key", certificate.with_suffix(".key"))
    plugin.start()
    plugin.set(1)
    kubectl("wait", "--for=condition=Ready", "federation/heart", "--timeout=180s", seconds=200)
    coordinate(kubectl, tmp_path, "federation", "invite", "heart", "north")
    deploy_site(kubectl, loaded_images["client"], tmp_path, certificate)
    until(kubectl, lambda status: status["summary"]["sites"] == "1/1", "the site")
    assert {devices_of(kubectl, "deployment/agent")} == all_names(1)
    at_site("confirm", json.loads(at_site("keys", "-o", "json"))["code"], "--without-secure-aggregation")

    kubectl("rollout", "restart", "deployment/agent")  # with an invitation that is used up
    kubectl("rollout", "status", "deployment/agent")
    job = example("job")
    del job["spec"]["privacy"]
    kubectl.apply(job)
    until(kubectl, awaits("north (AwaitingApproval)"), "the question")
    assert "ill ~ age" in at_site("show", "risk")
    at_site("approve", "risk")
    kubectl.wait_for_job("risk", is_complete, "Complete", STUDY_SECONDS)
    wait_until(lambda: "report.html" in kubectl("exec", "deployment/agent", "--", "ls", "-R", "/state"), "the report")


def deploy_site(kubectl, image, folder, certificate):
    """Apply site.yaml, with made-up rows in a ConfigMap and the image without CUDA."""
    files = f"--from-file=invitation={folder / 'north.invitation'}", f"--from-file=ca.pem={certificate}"
    kubectl("create", "secret", "generic", "invitation", *files)
    kubectl("create", "configmap", "patients", f"--from-file={write_patients(folder / 'patients.csv', 1)}")
    *others, deployment = yaml.safe_load_all((EXAMPLE / "site.yaml").read_text(encoding="utf-8"))
    pod, data = deployment["spec"]["template"]["spec"], {"name": "data", "configMap": {"name": "patients"}}
    pod["volumes"] = [data if volume["name"] == "data" else volume for volume in pod["volumes"]]
    pod["containers"][0]["image"] = image
    pod["containers"][0]["args"] += ["--server-ca", "/invitation/ca.pem"]
    for document in (*others, deployment):
        kubectl.apply(document)
    give_consent(kubectl)
