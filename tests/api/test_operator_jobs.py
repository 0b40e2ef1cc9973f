"""The life of a job on a real API server: the operator as a process, its pods as processes."""

from tests.support.cluster.jobs import a_job, a_steered_job, hold
from tests.support.cluster.operators import tracebacks
from tests.support.cluster.scraping import scraped
from tests.support.waiting import wait_until


def test_all_three_programs_export_metrics_without_a_token(cluster, home, folder, shared_operator):
    hold(folder, 2)
    cluster.submit(home, a_steered_job("j", folder, clients=1))
    cluster.until_committed(home, "j", 1)

    texts = {}
    for role in ("aggregator", "client"):
        (pod,) = cluster.pods(home, "j", role)
        texts[role] = scraped(pod)

    assert "fedjob_aggregator" in texts["aggregator"]
    assert "fedjob_client" in texts["client"]
    wait_until(lambda: 'phase="Running"} 1.0' in shared_operator.metrics(), "one running job")


def test_the_volume_of_a_job_that_never_trained_is_deleted_with_it(cluster, home):
    cluster.submit(home, a_job("j", group={"image": "missing/client:1"}))
    cluster.until_reason(home, "j", "AggregatorReady")
    assert len(cluster.leftovers(home, ["persistentvolumeclaims"])) == 1

    cluster.delete(home, "j")

    wait_until(lambda: not cluster.leftovers(home, ["persistentvolumeclaims"]), "the end of the volume")


def test_a_namespace_that_holds_a_running_job_can_be_deleted(cluster, shared_operator, namespace, folder):
    hold(folder, 1)
    cluster.submit(namespace, a_steered_job("j", folder))
    cluster.until_committed(namespace, "j", 0)

    cluster.api.delete("namespaces", None, namespace)

    wait_until(lambda: cluster.api.find("namespaces", None, namespace) is None, "the end of the namespace")
    assert [pod for pod in cluster.programs() if pod[0] == namespace] == []
    assert tracebacks(shared_operator) == []
