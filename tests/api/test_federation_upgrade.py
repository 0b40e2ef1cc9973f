"""Federations on a cluster whose CRDs, roles or operator change."""

import json

import pytest
import yaml

from fedjob._cluster.client import Cluster
from fedjob._cluster.doctor import check_cluster
from fedjob._cluster.submission import create_job
from fedjob._errors import ClusterError
from fedjob_operator._api.v1alpha1 import FederatedJob
from tests.support.cluster.hubs import Heart, example
from tests.support.cluster.jobs import a_job
from tests.support.cluster.operators import tracebacks
from tests.support.repository import ROOT
from tests.support.waiting import wait_until


@pytest.fixture
def user(api_server, namespace, tmp_path):
    """The commands' way to a cluster whose CRDs are restored afterwards."""
    yield Cluster(kubeconfig=str(api_server.kubeconfig(tmp_path / "user", namespace=namespace)))
    api_server.apply(ROOT / "crds")


def check_is_outdated(user, finding):
    wait_until(lambda: any(finding in each.found and each.remedy for each in check_cluster(user)), finding)
    with pytest.raises(ClusterError, match=r"federation.*upgrade the chart"):
        create_job(user, FederatedJob.from_document(example("job")))
    assert user.job_names() == []


def test_a_crd_that_drops_the_field_is_detected(api_server, user):
    crd = yaml.safe_load((ROOT / "crds/federatedjobs.fedjob.dev.yaml").read_text(encoding="utf-8"))
    newer = ("federation", "x-kubernetes-validations")
    older = json.loads(json.dumps(crd), object_hook=lambda node: {k: v for k, v in node.items() if k not in newer})
    assert api_server.kubectl("apply", "-f", "-", stdin=json.dumps(older)).returncode == 0
    check_is_outdated(user, "would drop spec.clientGroups[].external.federation")


def test_jobs_run_without_the_crd_and_hubs_start_once_it_is_there(cluster, operators, namespace, user):
    cluster.server.delete_crds("federations.fedjob.dev")
    check_is_outdated(user, "there is no federations.fedjob.dev")
    operator = operators.start(namespace)
    cluster.submit(namespace, a_job("j", clients=1))
    cluster.until_phase(namespace, "j", "Complete")
    cluster.server.apply(ROOT / "crds")
    (heart := Heart(cluster, namespace)).create()
    heart.until()
    assert (operator.log().count("ignoring Federations"), tracebacks(operator)) == (1, [])


def test_jobs_run_without_the_rights_for_federations(cluster, operators, namespace):
    others = {"apiGroups": ["", "coordination.k8s.io", "networking.k8s.io"], "resources": ["*"], "verbs": ["*"]}
    jobs = {"apiGroups": ["fedjob.dev"], "resources": ["federatedjobs", "federatedjobs/status"], "verbs": ["*"]}
    access = cluster.access.who(cluster.server.service_account_token(namespace, "older"))
    cluster.allow("older", namespace, namespace, [others, jobs])
    operator = operators.start(namespace, access=access, own_namespace=namespace)
    cluster.submit(namespace, a_job("j", clients=1))
    cluster.submit(namespace, example("job"))
    cluster.until_phase(namespace, "j", "Complete")
    cluster.until(namespace, "risk", lambda status: "upgrade the chart" in status.get("message", ""), "the remedy")
    assert (operator.probe("/readyz")[0], tracebacks(operator)) == (200, [])


def test_an_operator_with_another_key_replaces_the_pod_and_keeps_the_federation(cluster, operators, namespace):
    first = operators.start(namespace)
    (heart := Heart(cluster, namespace)).create(members=["a", "b", "c"])
    before, pod = heart.until()["hub"], heart.pod_uid()
    first.stop()
    with cluster.proxy() as proxy:  # and from outside the cluster
        second = operators.start(namespace, proxy=proxy, reach="api-proxy")
        after = heart.until_replaced(pod)["hub"]
        cluster.submit(namespace, example("job"))
        heart.until(holds=lambda status: status["jobs"])
        second.stop()
    assert (after["id"], after["authority"]) == (before["id"], before["authority"])
    assert after["secret"] != before["secret"]
