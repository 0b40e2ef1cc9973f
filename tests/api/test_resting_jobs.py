"""The requests that finished and suspended jobs cause on a real API server."""

from datetime import UTC, datetime, timedelta

import pytest

from tests.support.cluster.jobs import a_job
from tests.support.cluster.operators import OperatorProcess, tracebacks
from tests.support.waiting import wait_until

SUSPENDED = 5
PAGES = 2
EAGER_OPERATOR = """
from fedjob_operator import _driver, _reconcile
from fedjob_operator.__main__ import main
from fedjob_operator._adapters.kube import disruption_budgets, sweep

_driver.RETRY_SECONDS = _driver.REFRESH_SECONDS = _reconcile.RESYNC_SECONDS = 0.5
disruption_budgets.CHECK_SECONDS = sweep.SWEEP_SECONDS = 0.5
sweep.JOBS_PAGE = 4
main()
"""
"""An operator that does twice a second what it usually does once a minute."""
TWO_FULL_SWEEPS = 2 * (5 * ["list pods"] + PAGES * ["list federatedjobs"])


@pytest.fixture
def proxy(cluster, namespace, tmp_path):
    own = f"{namespace}-operator"
    cluster.server.create_namespace(own)
    with cluster.proxy() as proxy:
        access = cluster.access.at(proxy.url)
        arguments = ("-P", "-c", EAGER_OPERATOR)
        operator = OperatorProcess(access, own, tmp_path / "operator", namespaces=[namespace], arguments=arguments)
        try:
            operator.start()
            yield proxy
        finally:
            operator.stop()
            cluster.clear(namespace)
    assert tracebacks(operator) == []


def until_only_sweeps(proxy, namespace):
    start = len(proxy.calls)

    def newest():
        calls = [f"{call.verb} {call.resource}" for call in proxy.calls[start:] if call.namespace == namespace]
        return sorted(calls[-len(TWO_FULL_SWEEPS) :])

    wait_until(lambda: newest() == sorted(TWO_FULL_SWEEPS), lambda: f"only the sweep's lists, but found {newest()}")


def test_resting_jobs_share_their_lists_and_still_follow_the_cluster(cluster, namespace, proxy):
    for number in range(SUSPENDED):
        cluster.submit(namespace, a_job(f"idle-{number}", clients=1, rounds=1, suspend=True))
    cluster.submit(namespace, a_job("j", clients=1, rounds=1))
    cluster.until_phase(namespace, "j", "Complete")
    wait_until(lambda: len(cluster.pods(namespace, "j")) == 1, "the release of the client")
    until_only_sweeps(proxy, namespace)

    (aggregator,) = cluster.pods(namespace, "j")
    cluster.change(namespace, "j", suspend=True)
    wait_until(lambda: not cluster.pods(namespace, "j"), "the release of the aggregator")
    cluster.change(namespace, "idle-0", suspend=False)
    cluster.until_phase(namespace, "idle-0", "Complete")

    proxy.streams.is_frozen = True  # from here on, only the sweep notices changes
    metadata = {key: aggregator["metadata"][key] for key in ("name", "labels", "ownerReferences")}
    cluster.api.create("pods", namespace, {"metadata": metadata, "spec": aggregator["spec"]})
    wait_until(lambda: not cluster.pods(namespace, "j"), "the deletion of a stray pod")

    until = (datetime.now(UTC) + timedelta(minutes=30)).isoformat()
    cluster.api.patch("federatedjobs", namespace, "j", {"metadata": {"annotations": {"fedjob.dev/serve-until": until}}})
    cluster.until_reason(namespace, "j", "AggregatorReady")

    cluster.change(namespace, "j", ttlSecondsAfterFinished=1)
    wait_until(lambda: cluster.api.find("federatedjobs", namespace, "j") is None, "the end of its time to live")
    until_only_sweeps(proxy, namespace)
