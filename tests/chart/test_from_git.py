"""Both charts as Argo CD applies them, and a real agent that takes its decisions from the values."""

import json
import re
import shutil
from base64 import b64decode

import pytest

from fedjob_agent._running.refresh import ANNOTATION
from tests.chart.helm import CHART, KUBE_VERSION, SITE_CHART, older_chart, setting, spec_of
from tests.chart.test_install import CRD, crd, jobs, submit
from tests.chart.test_site_template import SITE
from tests.support.cluster.access import Api, path
from tests.support.cluster.hubs import example
from tests.support.federations import CLIENT, MARKER, Consortium, Daemon, write_patients
from tests.support.runs import manifest
from tests.support.waiting import wait_until

PROTECTED = "argocd.argoproj.io/sync-options"
SCRIPT = """\
import numpy as np
from fedjob_client import script

model = {"count": np.zeros(1, np.float32)}
for epoch in script.rounds(model):
    model["count"] += 1
    epoch.report(num_examples=100)
"""


def sync(server, helm, chart, namespace, **values):
    """Render a chart without a cluster, apply it, and return the objects that have changed."""
    options = "--namespace", namespace, "--kube-version", KUBE_VERSION, "--skip-tests"
    rendered = helm.run("template", "release", chart, *options, *setting(values))
    applied = server.kubectl("apply", "-f", "-", stdin=rendered)
    assert applied.returncode == 0, applied.stderr
    return [line.split()[0] for line in applied.stdout.splitlines() if not line.endswith("unchanged")]


def test_the_operators_chart_installs_and_upgrades_from_its_rendering(api_server, helm, namespace, tmp_path):
    sync(api_server, helm, older_chart(tmp_path), namespace)
    submit(api_server, namespace, "kept")

    assert sync(api_server, helm, CHART, namespace) == [
        f"customresourcedefinition.apiextensions.k8s.io/{CRD.split('/')[-1]}"
    ]
    assert "ttlSecondsAfterFinished" in spec_of(crd(api_server))
    assert sync(api_server, helm, CHART, namespace) == []
    assert jobs(api_server) == ["kept"]
    for definition in Api(api_server.access).call("GET", CRD.rpartition("/")[0])["items"]:
        assert definition["metadata"]["annotations"][PROTECTED] == "Prune=false,Delete=false"


def test_a_site_that_has_joined_renders_without_invitation_and_keeps_its_status(api_server, helm, namespace):
    api = Api(api_server.access)
    sync(api_server, helm, SITE_CHART, namespace, **SITE)
    api.patch("configmaps", namespace, "agent-status", {"data": {"site": "written by the agent"}})
    generation = api.get("deployments", namespace, "agent")["metadata"]["generation"]

    assert "configmap/agent" in sync(api_server, helm, SITE_CHART, namespace, **SITE, decisions={"join": True})
    assert api.get("deployments", namespace, "agent")["metadata"]["generation"] == generation
    sync(api_server, helm, SITE_CHART, namespace, claims=SITE["claims"])
    assert api.get("configmaps", namespace, "agent-status")["data"] == {"site": "written by the agent"}
    assert (
        "Prune=false"
        in api.get("persistentvolumeclaims", namespace, "agent-state")["metadata"]["annotations"][PROTECTED]
    )


class GitSite:
    """A site's agent as a process with the chart's arguments, files and Role. The test is its kubelet."""

    def __init__(self, server, helm, heart, name, namespace, **values):
        self.server, self.helm, self.heart, self.namespace = server, helm, heart, namespace
        self.api, self.folder, self.agent = Api(server.access), heart.folder / name, None
        file = write_patients(self.folder / "data/patients.csv", sum(name.encode()))
        invitation = (heart.home / f"{name}.invitation").read_text()
        self.values = {"invitation": invitation, "data": {"patients": str(file)}, "code": "Ask"}
        self.values["claims"] = {"patients": {"mountPath": str(file.parent)}}
        server.create_namespace(namespace)
        self.commit(**values)

    def commit(self, **values):
        """Apply changed values, update the agent's files, and replace it if its Deployment has changed."""
        self.values |= values
        before = self.api.find("deployments", self.namespace, "agent")
        sync(self.server, self.helm, SITE_CHART, self.namespace, **self.values)
        files = self.api.get("configmaps", self.namespace, "agent")["data"]
        files["pods.json"] = json.dumps(json.loads(files["pods.json"]) | {"serviceAccount": str(self.folder)})
        files["invitation"] = b64decode(
            self.api.get("secrets", self.namespace, "agent-invitation")["data"]["invitation"]
        ).decode()
        files |= {"token": self.server.service_account_token(self.namespace, "agent"), "namespace": self.namespace}
        for name, text in files.items():
            (self.folder / "new").write_text(text)
            (self.folder / "new").replace(self.folder / name)
        shutil.copy(self.server.ca, self.folder / "ca.crt")
        spec = self.api.get("deployments", self.namespace, "agent")["spec"]
        if before is None or before["spec"] != spec:
            self._start(*spec["template"]["spec"]["containers"])

    def _start(self, container):
        def local(text):
            return re.sub(r"^/(etc/fedjob|invitation|state)", lambda _: str(self.folder), text)

        if self.agent:
            self.agent.kill()
        variables = {each["name"]: local(each.get("value", "agent")) for each in container["env"]}
        variables |= {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(self.server.port)}
        self.agent = self.heart.enter_context(Daemon(self.folder, CLIENT, *map(local, container["args"]), **variables))

    def status(self, key, words=""):
        """Wait until a key of the status has these words, and return all keys."""

        def look():
            data = self.api.get("configmaps", self.namespace, "agent-status").get("data", {})
            return key in data and words in data[key] and data

        return self.agent.wait_until(look, f"{words!r} in the key {key} of the status")

    def declared(self):
        lines = map(json.loads, (self.folder / "site/audit.jsonl").read_text().splitlines())
        return [(line.get("told") or line["analysis"]).get("event", "job") for line in lines if "source" in line]


@pytest.fixture
def heart(tmp_path):
    with Consortium(tmp_path) as consortium:
        assert consortium.hub
        yield consortium


@pytest.mark.slow
def test_three_sites_run_a_job_after_one_reading_and_one_upgrade(api_server, helm, heart, namespace):
    names = "north", "south", "west"
    heart.command("federation", "invite", "heart", *names)
    sites = [GitSite(api_server, helm, heart, name, f"{namespace}-{name}", decisions={"join": True}) for name in names]
    north = sites[0]
    job = example("job")
    job["spec"]["clientGroups"][0]["external"] = {"federation": "heart", "members": [*names]}
    run = heart.run(job)

    read = [site.status("waiting") for site in sites]
    assert len({status["fingerprint"] for status in read}) == 1
    assert {status["waiting"] for status in read} == {run.folder.status().federation.approval_digest}
    assert "weight" in read[0]["offer"]
    assert "patient_id" in north.agent.log()
    assert not any(word in json.dumps(read) for word in (MARKER, "patient_id", "A trial"))
    assert heart.hub.catalogue().sites == dict.fromkeys(names)

    agents = [site.agent for site in sites]
    for site, status in zip(sites, read, strict=True):
        decided = {
            "offer": status["offerDigest"],
            "fingerprints": [read[0]["fingerprint"]],
            "jobs": [status["waiting"]],
        }
        site.commit(decisions={"join": True, **decided})
    heart.complete(run)
    assert "waiting" not in north.status("jobs", "Complete")
    assert [site.agent for site in sites] == agents
    assert north.declared() == ["join", "confirm", "consent", "job", "job"]

    north.commit(decisions={})
    wait_until(lambda: heart.hub.catalogue().sites["north"] is None, "the withdrawal of the offer")
    north.status("keys", "not confirmed")
    assert north.declared()[5:] == ["confirmation withdrawn", "consent withdrawn", "job"]


def test_a_steward_reads_a_waiting_job_and_a_refusal_without_exec(api_server, helm, heart, namespace):
    heart.command("federation", "invite", "heart", "north")
    values = {"joinArgs": ["--without-secure-aggregation"], "decisions": {"join": True}}
    north = GitSite(api_server, helm, heart, "north", f"{namespace}-north", **values)
    (heart.home / "train.py").write_text(SCRIPT)
    group = {"name": "sites", "trainer": "train.py", "args": ["--rate=3"], "external": {"federation": "heart"}}
    fields = {"rounds": 2, "model": {"name": "own"}, "data": {"name": "patients"}, "evaluation": {"modes": []}}
    heart.run(manifest("smaller", **fields, clientGroups=[group]))
    status = north.status("waiting")
    ((key, text),) = north.api.get("configmaps", north.namespace, "agent-code")["data"].items()
    assert "model[" in text
    assert all(words in status[key] for words in (status["waiting"], "- train.py", "--rate=3", "What leaves this site"))
    assert heart.hub.catalogue().sites == {"north": None}

    run = heart.run(manifest("script", **fields, clientGroups=[group | {"gpus": 1}]))
    run.wait_until(lambda: heart.verdicts("script") == {"north": "AwaitingApproval"}, "the site's answer")
    assert "at most" not in north.status("jobs", '"script"')["jobs"]
    north.commit(decisions={"join": True, "offer": north.status("offerDigest")["offerDigest"]})
    assert "the site allows at most 0" in north.status("jobs", "here: Refused")["jobs"]


def test_a_consent_is_to_the_offer_that_was_shown_and_a_person_can_still_give_it(api_server, helm, heart, namespace):
    heart.command("federation", "invite", "heart", "north")
    north = GitSite(api_server, helm, heart, "north", f"{namespace}-north", decisions={"offer": f"sha256:{'0' * 64}"})
    first = north.status("offer", "is not the digest of this offer")
    assert [site.state for site in heart.hub.view().sites] == ["Invited"]
    north.commit(decisions={"offer": first["offerDigest"]})
    north.status("offer", "has consented")
    wait_until(lambda: heart.hub.catalogue().sites["north"], "the offer")

    north.commit(
        joinArgs=["--set", "data.patients.offer.weight=null"], decisions={"join": True, "offer": first["offerDigest"]}
    )
    assert "weight" not in north.status("offer", "is not the digest of this offer")["offer"]
    wait_until(lambda: heart.hub.catalogue().sites["north"] is None, "the withdrawal of the offer")

    with Daemon(north.folder / "person", CLIENT, "consent", "--yes", "--state-dir", north.folder / "site") as person:
        assert person.process.wait() == 0, person.log()
    offer = wait_until(lambda: heart.hub.catalogue().sites["north"], "the offer")
    assert [column.name for column in offer.data["patients"].columns] == ["age", "sex", "ill"]

    agent = Api(api_server.access.who((north.folder / "token").read_text()))
    own_values = path("configmaps", north.namespace, "agent")
    assert agent.request("PUT", own_values, north.api.get("configmaps", north.namespace, "agent")).status == 403


@pytest.mark.parametrize("decisions", [{}, {"join": True}], ids=["joining", "running"])
def test_an_agent_annotates_its_pod_once_its_decisions_are_outdated(api_server, helm, heart, namespace, decisions):
    heart.command("federation", "invite", "heart", "north")
    north = GitSite(api_server, helm, heart, "north", f"{namespace}-north", decisions=decisions)
    spec = north.api.get("deployments", north.namespace, "agent")["spec"]["template"]["spec"]
    north.api.create("pods", north.namespace, {"metadata": {"name": "agent"}, "spec": spec})
    decided = decisions | {"offer": north.status("offerDigest")["offerDigest"]}

    def refreshed_at():
        return north.api.get("pods", north.namespace, "agent")["metadata"].get("annotations", {}).get(ANNOTATION)

    assert not refreshed_at()
    sync(api_server, helm, SITE_CHART, north.namespace, **north.values | {"decisions": decided})
    first = wait_until(refreshed_at, "a change of the pod")
    wait_until(lambda: refreshed_at() != first, "a further one, since the file is still the old one")
