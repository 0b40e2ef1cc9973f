"""The chart of a site on a real API server, and the launcher with the rights of its Role.

The tests play the Job controller and the kubelet. The namespace enforces restricted Pod Security.
"""

import asyncio
import logging
import secrets
import shutil
from base64 import b64decode
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

import pytest

from fedjob_agent._pods.kubernetes import launcher as launching
from fedjob_agent._pods.kubernetes import starting
from fedjob_agent._pods.kubernetes.documents import PodOrder, slot_of
from fedjob_agent._pods.kubernetes.isolation import Opening, SeparatedError, Way
from fedjob_agent._pods.kubernetes.states import INDEX_ANNOTATION
from fedjob_agent._pods.kubernetes.sweeper import Sweeper
from fedjob_agent._pods.launcher import Ending
from fedjob_client._pods.link import HOST_VARIABLE, TRAINER_PORT, accept
from fedjob_client._policy.pod_settings import PodSettings
from fedjob_client.errors import RefusedError, SettingsError
from fedjob_operator._core.state.sites import MAX_REASON
from fedjob_protocol._federation.jobs import PodWait
from tests.chart.helm import SITE_CHART, Helm, HelmError
from tests.chart.test_site_template import SITE
from tests.support.cluster.access import Api, path
from tests.support.waiting import wait_until


class _LookedError(Exception):
    """Stops `connect` after one look."""


class Site:
    """A release of the chart, and the files and variables of its agent."""

    def __init__(self, server, folder):
        self.server = server
        self.folder = folder
        self.namespace = f"site-{secrets.token_hex(3)}"
        self.api = Api(server.access)
        self.helm = Helm(server.kubeconfig(folder / "kubeconfig"))
        server.create_namespace(self.namespace, {"pod-security.kubernetes.io/enforce": "restricted"})
        self.helm.install("site", self.namespace, chart=SITE_CHART, **SITE, maxGpus=2)
        self.renew_token()
        (folder / "namespace").write_text(self.namespace)
        shutil.copy(server.ca, folder / "ca.crt")
        self.environment = {
            "KUBERNETES_SERVICE_HOST": "127.0.0.1",
            "KUBERNETES_SERVICE_PORT": str(server.port),
            "FEDJOB_POD_NAME": "agent-1",
            "FEDJOB_POD_UID": "uid-1",
        }
        agent = Api(server.access.who((folder / "token").read_text()))
        wait_until(lambda: agent.request("GET", path("jobs", self.namespace)).status == 200, "the Role")
        agent.close()

    def renew_token(self):
        (self.folder / "token").write_text(self.server.service_account_token(self.namespace, "agent"))

    def settings(self, **changes):
        stored = self.api.get("configmaps", self.namespace, "agent")["data"]["pods.json"]
        usual = {"service_account": self.folder, "waives_isolation": True}
        return PodSettings.model_validate_json(stored).model_copy(update=usual | changes)

    def launcher(self, uid="job", gpus=0, nodes=1, **changes):
        order = PodOrder(job_uid=uid, data="p", gpus=gpus, nodes=nodes)
        return launching.JobLauncher(order, self.settings(**changes), self.environment, self.folder / "lock")

    def jobs(self):
        return self.api.list("jobs", self.namespace)

    def create_pod(self, owner, node=None, **status):
        """Create the pod of a Job or a Deployment, and return its name."""
        template = owner["spec"]["template"]
        name = f"{owner['metadata']['name']}-{secrets.token_hex(3)}"
        metadata = template["metadata"] | {"name": name}
        if node is not None:
            metadata["annotations"] = metadata["annotations"] | {INDEX_ANNOTATION: str(node)}
        self.api.create("pods", self.namespace, template | {"metadata": metadata})
        self.set_status(name, **status)
        return name

    def set_status(self, pod, **status):
        self.api.patch("pods", self.namespace, pod, {"status": status}, "status")

    def start_listener(self, monkeypatch):
        self.create_pod(self.api.get("deployments", self.namespace, "listener"), podIPs=[{"ip": "127.0.0.1"}])
        monkeypatch.setattr(starting, "listener_word", lambda _: b"word")


@pytest.fixture
def site(api_server, tmp_path, monkeypatch):
    monkeypatch.setattr(launching, "USUAL_START_SECONDS", 0)
    monkeypatch.setattr(launching, "RELEASE_SECONDS", 0)
    site = Site(api_server, tmp_path)
    yield site
    site.api.close()


def look(launcher):
    """Let a launcher take one step, and return what it waits for."""

    def stop(wait):
        raise _LookedError(wait)

    with pytest.raises(_LookedError) as stopped:
        launcher.connect(stop)
    return stopped.value.args[0]


def created(site, launcher):
    """Return the site's only Job, once the launcher has created it."""
    (job,) = wait_until(lambda: look(launcher) or site.jobs(), "a Job")
    return job


def container(name, **state):
    return [{"name": name, "state": state, "ready": False, "restartCount": 0, "image": "image", "imageID": ""}]


def failed(reason):
    return {"phase": "Failed", "containerStatuses": container("trainer", terminated={"exitCode": 1, "reason": reason})}


def test_a_namespaces_administrator_can_install_but_only_once(api_server, namespace, tmp_path):
    roles = [f"system:aggregate-to-{name}" for name in ("admin", "edit", "view")]  # no controller fills `admin` here
    for role in roles:
        binding = ("rolebinding", role, f"--clusterrole={role}", f"--serviceaccount={namespace}:alice")
        assert api_server.kubectl("create", *binding, "-n", namespace).returncode == 0
    helm = Helm(api_server.kubeconfig(tmp_path / "alice", token=api_server.service_account_token(namespace, "alice")))

    helm.install("site", namespace, chart=SITE_CHART, **SITE, maxGpus=1)
    with pytest.raises(HelmError, match="exists and cannot be imported"):
        helm.install("second", namespace, chart=SITE_CHART, **SITE)
    helm.uninstall("site", namespace)

    claim = api_server.request("GET", path("persistentvolumeclaims", namespace, "agent-state")).ok()
    assert "deletionTimestamp" not in claim["metadata"]
    assert api_server.request("GET", path("networkpolicies", namespace, "training")).status == 200
    helm.install("site", namespace, chart=SITE_CHART)  # the kept claim has the site's key and policy


def test_a_running_agents_draft_is_not_changed(site):
    site.helm.upgrade("site", site.namespace, chart=SITE_CHART, **SITE, bases={"a": "/a"})  # it has not joined yet
    status = {"replicas": 1, "readyReplicas": 1, "availableReplicas": 1}
    site.api.patch("deployments", site.namespace, "agent", {"status": status}, "status")

    with pytest.raises(HelmError, match=r"--code=Ask cannot change it.*fedjob-client set"):
        site.helm.upgrade("site", site.namespace, chart=SITE_CHART, **SITE, code="Ask")
    site.helm.upgrade("site", site.namespace, chart=SITE_CHART, **SITE, maxGpus=4)


def test_the_agent_reads_no_secret_and_nothing_elsewhere(site):
    agent = Api(site.server.access.who((site.folder / "token").read_text()))
    for where in (path("secrets", site.namespace, "agent-invitation"), path("jobs", "default"), path("nodes")):
        assert agent.request("GET", where).status == 403
    agent.close()


def test_a_pod_is_dialled_with_the_keys_of_its_secret_and_deleted(site):
    site.create_pod(site.api.get("deployments", site.namespace, "agent"))
    launcher = site.launcher()
    job = created(site, launcher)
    secret = site.api.get("secrets", site.namespace, job["metadata"]["name"])
    assert job["metadata"]["ownerReferences"][0]["uid"] == "uid-1"
    assert secret["metadata"]["ownerReferences"][0]["uid"] == job["metadata"]["uid"]
    host = f"127.{secrets.randbelow(254) + 1}.{secrets.randbelow(255)}.1"
    variables = {name: b64decode(value).decode() for name, value in secret["data"].items()} | {HOST_VARIABLE: host}
    pod = site.create_pod(job, podIP=host)

    with ThreadPoolExecutor(1) as pool:
        accepted = pool.submit(accept, variables, TRAINER_PORT, 30)
        launcher.connect(lambda _: None)[0].link.close()
        accepted.result().close()

    site.set_status(pod, **failed("OOMKilled"))
    assert launcher.ending() is Ending.OUT_OF_MEMORY
    site.api.delete("pods", site.namespace, pod)
    assert launcher.ending() is Ending.REMOVED
    launcher.end()
    assert site.jobs() == []


def test_a_preempted_job_keeps_its_place_in_the_queue(site):
    launcher = site.launcher(queue="gpus")
    job = created(site, launcher)
    name = job["metadata"]["name"]
    assert look(launcher).cause is PodWait.QUEUE
    site.api.patch("jobs", site.namespace, name, {"spec": {"suspend": False}})
    pod = site.create_pod(job)
    assert look(launcher) is None

    site.api.patch("jobs", site.namespace, name, {"spec": {"suspend": True}})
    site.api.delete("pods", site.namespace, pod)

    assert look(launcher).cause is PodWait.QUEUE
    assert [job["metadata"]["name"] for job in site.jobs()] == [name]


@pytest.mark.parametrize("may_watch", [True, False])
def test_a_wait_sends_no_request_unless_the_role_lacks_watch(site, monkeypatch, caplog, may_watch):
    if not may_watch:
        rules = site.api.get("roles", site.namespace, "agent")["rules"]
        rules = [rule | {"verbs": [verb for verb in rule["verbs"] if verb != "watch"]} for rule in rules]
        site.api.patch("roles", site.namespace, "agent", {"rules": rules})
    monkeypatch.setattr(launching, "WAITING_PAUSE_SECONDS", 0.05)
    launcher = site.launcher(queue="gpus")
    name = created(site, launcher)["metadata"]["name"]
    monkeypatch.setattr(launcher._api, "_request", requests := Mock(wraps=launcher._api._request))
    counts = []

    def admit_later(wait):
        if wait is None:
            raise _LookedError
        counts.append(requests.call_count)
        if len(counts) == 10:
            site.api.patch("jobs", site.namespace, name, {"spec": {"suspend": False}})

    with pytest.raises(_LookedError):
        launcher.connect(admit_later)
    assert (counts[0] == counts[-1]) == may_watch
    assert caplog.text.count("may not watch jobs") == (not may_watch)


def test_jobs_share_the_sites_gpus(site):
    first, second = site.launcher("first", gpus=2), site.launcher("second", gpus=1)
    created(site, first)
    assert look(second).cause is PodWait.QUEUE
    assert len(site.jobs()) == 1
    first.end()
    assert created(site, second)["metadata"]["labels"]["fedjob.dev/site-job"] == "second"


def test_all_pods_of_a_job_count_among_the_sites_gpus(site):
    created(site, site.launcher("first", gpus=1, nodes=2))
    assert "maxGpus" in look(site.launcher("second", gpus=1)).detail


def test_a_slot_is_free_only_once_the_pods_of_its_last_job_have_stopped(site):
    first, second, third = (site.launcher(name, nodes=2, multi_node_jobs=2) for name in ("first", "second", "third"))
    pod = site.create_pod(created(site, first), 0, phase="Running")
    look(second)
    assert sorted(map(slot_of, site.jobs())) == ["0", "1"]
    first.end()
    assert "multiNodeJobs" in look(third).detail
    site.api.delete("pods", site.namespace, pod)
    assert look(third) is None
    assert sorted(map(slot_of, site.jobs())) == ["0", "1"]


def test_half_a_client_gives_its_gpus_back_and_keeps_telling_why_it_waits(site, monkeypatch):
    launcher = site.launcher(gpus=1, nodes=2)
    job = created(site, launcher)
    lacking = {"type": "PodScheduled", "status": "False", "message": "1 Insufficient nvidia.com/gpu"}
    first, _ = (site.create_pod(job, node, conditions=[lacking]) for node in (0, 1))
    monkeypatch.setattr(launching, "PARTIAL_SECONDS", 0)
    assert (look(launcher).cause, len(site.jobs())) == (PodWait.GPU, 1)  # nothing is held yet

    site.set_status(first, podIP="127.0.0.1", conditions=[])
    for _ in range(2):
        assert (look(launcher).cause, site.jobs()) == (PodWait.GPU, [])


def probing_pair(site, monkeypatch):
    """Return a launcher whose two pods run their probes, its Job, and the addresses that it has released."""
    site.start_listener(monkeypatch)
    launcher = site.launcher(nodes=2, waives_isolation=False)
    job = created(site, launcher)
    for node in (0, 1):
        site.create_pod(job, node, podIP=f"127.0.0.{node + 1}", initContainerStatuses=container("probe", running={}))
    released = []
    monkeypatch.setattr(starting, "release", lambda host, _: released.append(host))
    return launcher, job, released


def test_no_pod_of_a_client_is_released_before_all_are_isolated_and_alone_in_their_slot(site, monkeypatch):
    launcher, job, released = probing_pair(site, monkeypatch)
    openings = {"127.0.0.1": [], "127.0.0.2": [Opening(Way.PODS, "is open")]}
    checks = Mock(side_effect=lambda host, *_: openings[host])
    monkeypatch.setattr(starting, "openings_of", checks)
    assert (look(launcher), look(launcher), released) == (None, None, [])
    assert [call.args[-1] for call in checks.call_args_list] == [["127.0.0.2"], ["127.0.0.1"]]

    openings["127.0.0.2"] = []
    template = job["spec"]["template"]
    labels = {"fedjob.dev/site-slot": slot_of(job)}
    site.api.create("pods", site.namespace, template | {"metadata": {"name": "stranger", "labels": labels}})
    assert ("stranger" in look(launcher).detail, released) == (True, [])
    site.api.delete("pods", site.namespace, "stranger")
    assert (look(launcher), released) == (None, ["127.0.0.1", "127.0.0.2"])


def test_pods_that_never_reach_each_other_are_refused(site, monkeypatch):
    launcher, _, released = probing_pair(site, monkeypatch)
    monkeypatch.setattr(starting, "openings_of", Mock(side_effect=SeparatedError("is alone")))
    assert look(launcher) is None
    monkeypatch.setattr(starting, "ENFORCEMENT_SECONDS", 0)
    with pytest.raises(RefusedError, match="do not reach each other") as refusal:
        look(launcher)
    assert (released, site.jobs(), len(str(refusal.value)) < MAX_REASON) == ([], [], True)


def test_a_new_member_deletes_the_earlier_job_and_waits_for_its_pod(site, monkeypatch):
    pod = site.create_pod(created(site, site.launcher()), phase="Running")
    monkeypatch.setattr(launching, "RELEASE_SECONDS", 600)
    launcher = site.launcher()
    assert (look(launcher), site.jobs()) == (None, [])
    site.api.delete("pods", site.namespace, pod)
    created(site, launcher)


def test_removed_pods_are_replaced_but_an_image_that_keeps_ending_is_refused(site, monkeypatch):
    monkeypatch.setattr(launching, "LONGEST_PAUSE_SECONDS", 0)
    launcher = site.launcher()
    evicted = {"phase": "Failed", "reason": "Evicted"}
    for status in (failed("Error"), evicted, evicted, evicted, failed("Error")):
        site.create_pod(created(site, launcher), **status)
        assert (look(launcher), site.jobs()) == (None, [])
    site.create_pod(created(site, launcher), **failed("Error"))

    with pytest.raises(RefusedError, match="needs `python` with fedjob-client"):
        look(launcher)
    assert site.jobs() == []


def test_a_rejection_is_refused_and_only_the_log_has_its_words(site, caplog):
    launcher = site.launcher()
    job = created(site, launcher)
    about = {"kind": "Job", "namespace": site.namespace, "uid": job["metadata"]["uid"]}
    event = {"metadata": {"name": "e"}, "involvedObject": about, "reason": "FailedCreate"}
    site.api.create("events", site.namespace, event | {"message": "pods is forbidden: RuntimeClass inner not found"})
    invalid = site.launcher("other", template={"spec": {"nodeSelector": {"inner name": "a"}}})

    for each in (launcher, invalid):
        caplog.clear()
        with caplog.at_level(logging.ERROR), pytest.raises(RefusedError) as refusal:
            look(each)
        assert "inner" in caplog.text
        assert "inner" not in str(refusal.value)
    assert site.jobs() == []


def test_the_wait_outlasts_an_expired_token(site):
    (site.folder / "token").write_text("expired")
    launcher = site.launcher()
    assert "Unauthorized" in look(launcher).detail
    site.renew_token()
    created(site, launcher)


@pytest.mark.parametrize(("mode", "is_pinned"), [("ReadWriteOnce", True), ("ReadOnlyMany", False)])
def test_a_claim_for_one_node_pins_the_pod(site, mode, is_pinned):
    spec = {"accessModes": [mode], "resources": {"requests": {"storage": "1Gi"}}}
    site.api.create("persistentvolumeclaims", site.namespace, {"metadata": {"name": "patients"}, "spec": spec})
    assert ("affinity" in created(site, site.launcher())["spec"]["template"]["spec"]) == is_pinned


def test_no_pod_starts_without_the_listener_nor_passes_a_second_policy(site, monkeypatch, caplog):
    launcher = site.launcher(gpus=1, waives_isolation=False)
    assert "listener" in look(launcher).detail
    assert site.jobs() == []
    site.start_listener(monkeypatch)
    site.create_pod(created(site, launcher), podIP="127.0.0.1", initContainerStatuses=container("probe", running={}))
    monkeypatch.setattr(starting, "openings_of", lambda *_: [Opening(Way.PODS, "is open")])
    assert look(launcher) is None

    dns = {"podSelector": {}, "egress": [{"ports": [{"port": 53}]}]}
    site.api.create("networkpolicies", site.namespace, {"metadata": {"name": "dns"}, "spec": dns})

    with pytest.raises(RefusedError, match="waiveIsolation"):
        look(launcher)
    assert "NetworkPolicy dns" in caplog.text


@pytest.mark.parametrize("way", Way)
def test_a_way_out_that_stays_open_is_named_with_its_remedy(site, monkeypatch, caplog, way):
    site.start_listener(monkeypatch)
    launcher = site.launcher(waives_isolation=False)
    site.create_pod(created(site, launcher), podIP="127.0.0.1", initContainerStatuses=container("probe", running={}))
    monkeypatch.setattr(starting, "openings_of", lambda *_: [Opening(way, "reaches 127.0.0.9")])
    assert look(launcher) is None  # a new pod is open for a moment
    monkeypatch.setattr(starting, "ENFORCEMENT_SECONDS", 0)

    with pytest.raises(RefusedError, match=way.value) as refusal:
        look(launcher)
    assert "127.0.0.9" in caplog.text
    assert "127.0.0.9" not in str(refusal.value)
    assert len(str(refusal.value)) < MAX_REASON


def test_a_token_from_a_webhook_is_refused(site, monkeypatch, caplog):
    site.start_listener(monkeypatch)
    launcher = site.launcher(waives_isolation=False)
    job = created(site, launcher)
    token = {"name": "cloud-token", "projected": {"sources": [{"serviceAccountToken": {"path": "token"}}]}}
    spec = job["spec"]["template"]["spec"]
    spec |= {"volumes": [*spec["volumes"], token], "serviceAccountName": "default"}
    site.create_pod(job)

    with pytest.raises(RefusedError):
        look(launcher)
    assert "cloud-token" in caplog.text


def test_the_sweep_deletes_only_the_sites_jobs_without_a_member(site):
    foreign = created(site, site.launcher("ended", queue="gpus"))["spec"]["template"]["spec"]
    site.api.create("jobs", site.namespace, {"metadata": {"name": "backup"}, "spec": {"template": {"spec": foreign}}})
    look(site.launcher("running"))
    file = site.folder / "pods.json"
    file.write_text(site.settings().model_dump_json(by_alias=True))

    asyncio.run(Sweeper.of(site.environment | {"FEDJOB_PODS": str(file)}).sweep(lambda: {"running"}))

    assert [job["metadata"]["labels"].get("fedjob.dev/site-job") for job in site.jobs()] == [None, "running"]
    with pytest.raises(SettingsError, match="run the agent with the chart"):
        Sweeper.of({"FEDJOB_PODS": str(file)})
