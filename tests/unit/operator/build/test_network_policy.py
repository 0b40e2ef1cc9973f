"""Network policies for a job's pods."""

from fedjob_operator._api.settings import JobSettings, NetworkSettings
from fedjob_operator._api.status_models import Origin
from fedjob_operator._build.names import pod_labels
from fedjob_operator._build.network import network_policy
from fedjob_operator._build.pods import build_pod
from fedjob_operator._core.state.actions import CreatePod
from fedjob_operator._core.state.observed import PodRole
from tests.support.builders import a_job

OPERATOR = {"podSelector": {"matchLabels": {"app.kubernetes.io/name": "fedjob-operator"}}}
MONITORING = {"namespaceSelector": {"matchLabels": {"team": "watch"}}}
SETTINGS = NetworkSettings(operator=OPERATOR, monitoring=MONITORING)


def policy(job):
    return network_policy(job, SETTINGS)["spec"]


def test_the_policy_selects_only_this_jobs_pods():
    job = a_job().accepted().build()
    selector = policy(job)["podSelector"]["matchLabels"]
    for role in PodRole:
        assert selector.items() <= pod_labels(job, role, 0, 0).items()
    again = job.model_copy(update={"metadata": job.metadata.model_copy(update={"uid": "another"})})
    assert not selector.items() <= pod_labels(again, PodRole.CLIENT, 0, 0).items()


def test_requests_come_from_the_job_and_the_operator_and_metrics_are_read_by_the_monitoring():
    spec = policy(a_job().accepted().build())
    requests, metrics = spec["ingress"]
    assert spec["policyTypes"] == ["Ingress"]
    assert requests["from"] == [{"podSelector": spec["podSelector"]}, OPERATOR]
    assert metrics["from"] == [MONITORING]


def test_egress_is_open_unless_the_settings_limit_it():
    job = a_job().accepted().build()
    origin = Origin(job="first", uid="uid-of-first", round=3, digest="sha256:" + "0" * 64)
    second = job.model_copy(update={"status": job.status.model_copy(update={"origin": origin})})
    data = {"ipBlock": {"cidr": "10.20.0.0/16"}}
    assert "egress" not in policy(job)

    def limited(job, *peers):
        spec = network_policy(job, SETTINGS.model_copy(update={"egress": peers}))["spec"]
        assert spec["policyTypes"] == ["Ingress", "Egress"]
        assert all(rule["to"] for rule in spec["egress"]), "an empty list allows all destinations"
        return spec["egress"]

    dns, aggregators = limited(second)
    assert {port["port"] for port in dns["ports"]} == {53, 5353}
    uids = [peer["podSelector"]["matchLabels"]["fedjob.dev/job-uid"] for peer in aggregators["to"]]
    assert uids == [job.metadata.uid, "uid-of-first"]
    assert limited(job, data)[2:] == [{"to": [data]}]


def test_the_policy_lists_the_pod_ports():
    job = a_job().accepted().build()
    named = {port["port"] for rule in policy(job)["ingress"] for port in rule["ports"]}
    for role in set(PodRole) - {PodRole.RESULTS, PodRole.CODE}:  # these have no ports
        action = CreatePod(role=role, index=0, ordinal=0)
        pod = build_pod(job, action, JobSettings())
        assert named == {port["name"] for port in pod["spec"]["containers"][0]["ports"]}
