"""Jobs and Federations under an admission policy that demands a label on every object."""

import json

import pytest

import fedjob
from fedjob._results.remedies import remedy_for
from fedjob_operator._api.v1alpha1 import FederatedJob
from tests.support.cluster.access import path
from tests.support.cluster.hubs import Heart
from tests.support.cluster.jobs import a_job
from tests.support.cluster.operators import JOBS
from tests.support.own_code import a_project
from tests.support.waiting import wait_until

ADMISSION = "/apis/admissionregistration.k8s.io/v1"
HUB_KINDS = ("pods", "services", "secrets", "persistentvolumeclaims", "networkpolicies")
JOB_KINDS = (*HUB_KINDS, "configmaps", "deployments", "poddisruptionbudgets")
CHART = json.dumps({**JOBS, "commonMetadata": {"annotations": {"example.com/owner": "platform"}}})
COMMON = {"labels": {"cost-centre": "research"}}


@pytest.fixture
def demand(cluster, namespace):
    """Yield a function that demands the label on ConfigMaps and further kinds in the test's namespace."""
    policies = f"{ADMISSION}/validatingadmissionpolicies"
    bindings = f"{ADMISSION}/validatingadmissionpolicybindings"
    named = {"metadata": {"name": namespace}}

    def is_enforced():
        return "cost-centre" in str(cluster.api.request("POST", f"{path('configmaps', namespace)}?dryRun=All", named))

    def enforce(*kinds):
        rule = {"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["CREATE", "UPDATE"]}
        constraints = {
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": namespace}},
            "resourceRules": [{**rule, "resources": sorted({"configmaps", *kinds})}],
        }
        validation = {
            "expression": "has(object.metadata.labels) && 'cost-centre' in object.metadata.labels",
            "message": "the label cost-centre is required",
        }
        policy = {"matchConstraints": constraints, "validations": [validation]}
        cluster.api.call("POST", policies, {**named, "spec": policy})
        cluster.api.call("POST", bindings, {**named, "spec": {"policyName": namespace, "validationActions": ["Deny"]}})
        wait_until(is_enforced, "the policy")

    yield enforce
    for kind in (bindings, policies):
        cluster.api.request("DELETE", f"{kind}/{namespace}")


@pytest.fixture
def installed(cluster, operators, namespace):
    """An operator with the chart's metadata, and the Deployment from which commands read them."""
    operators.start(namespace, FEDJOB_OPERATOR_JOBS=CHART)
    container = {"name": "operator", "image": "operator:1", "args": [f"--jobs={CHART}", f"--namespaces={namespace}"]}
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [container]}}
    spec = {"replicas": 0, "selector": {"matchLabels": {"a": "b"}}, "template": template}
    metadata = {"name": namespace, "labels": {"app.kubernetes.io/part-of": "fedjob"}}
    cluster.api.create("deployments", "default", {"metadata": metadata, "spec": spec})
    yield
    cluster.api.delete("deployments", "default", namespace)


def assert_all_have_metadata(cluster, namespace, kinds, selector):
    for kind in kinds:
        for item in wait_until(lambda kind=kind: cluster.api.list(kind, namespace, labelSelector=selector), kind):
            assert item["metadata"]["labels"]["cost-centre"] == "research"
            assert item["metadata"]["annotations"]["example.com/owner"] == "platform"


@pytest.mark.usefixtures("installed")
def test_every_object_of_a_submitted_job_has_the_metadata(cluster, namespace, demand, folder, tmp_path):
    demand(*JOB_KINDS, "replicasets")
    kubeconfig = cluster.access.kubeconfig(tmp_path / "kubeconfig", namespace)
    job = fedjob.Job.from_yaml(a_project(folder, clientState={}, serve={"replicas": 2}))
    with pytest.raises(fedjob.ClusterError, match=r"configmaps.*cost-centre is required; spec\.commonMetadata"):
        job.submit(kubeconfig=kubeconfig, include="settings.json")
    job.replace("spec.commonMetadata.labels.cost-centre=research").submit(
        kubeconfig=kubeconfig, include="settings.json"
    )
    cluster.until_phase(namespace, "walk", "Complete")
    wait_until(lambda: cluster.api.list("secrets", namespace, fieldSelector="type=fedjob.dev/logs"), "saved logs")
    wait_until(lambda: cluster.pods(namespace, "walk", "server"), "model servers")
    assert_all_have_metadata(cluster, namespace, JOB_KINDS, "fedjob.dev/job")

    cluster.change(namespace, "walk", commonMetadata={"labels": {"cost-centre": "care"}}, serve={"replicas": 1})
    wait_until(lambda: cluster.api.list("pods", namespace, labelSelector="cost-centre=care"), "a new model server")


@pytest.mark.usefixtures("operator")
@pytest.mark.parametrize(("kind", "reason"), [("pods", "InvalidPodTemplate"), ("services", "PodRefused")])
def test_a_refused_job_completes_after_its_remedy(cluster, namespace, demand, kind, reason):
    demand(kind)
    cluster.submit(namespace, a_job("j", clients=1, rounds=1))
    cluster.until(namespace, "j", lambda status: status.get("reason") == reason, reason)
    job = FederatedJob.from_document(cluster.job(namespace, "j"))
    assert "cost-centre is required; spec.commonMetadata" in job.status.message
    assert "to `spec.commonMetadata`" in remedy_for(job, reason, job.status.message, "j")
    cluster.change(namespace, "j", commonMetadata=COMMON)
    assert "EditIgnored" not in str(cluster.until_phase(namespace, "j", "Complete"))


@pytest.mark.usefixtures("installed")
def test_a_refused_federation_gets_the_metadata_on_every_object(cluster, namespace, demand):
    demand(*HUB_KINDS)
    heart = Heart(cluster, namespace)
    heart.create(commonMetadata={"labels": {"fedjob.dev/role": "client"}})
    assert "belongs to fedjob" in heart.message("InvalidSpec", "Accepted")
    heart.change(commonMetadata=None)
    assert "spec.commonMetadata" in heart.message("ObjectRefused", "Accepted")
    heart.change(commonMetadata=COMMON)
    heart.until()
    assert_all_have_metadata(cluster, namespace, HUB_KINDS, "fedjob.dev/federation")

    first_pod = heart.pod_uid()
    heart.change(commonMetadata={"labels": {"cost-centre": "care"}})
    heart.until_replaced(first_pod)
    for kind in ("pods", "services", "networkpolicies"):
        assert heart.own(kind)["metadata"]["labels"]["cost-centre"] == "care"
