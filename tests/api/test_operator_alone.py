"""The write budget and permissions of one operator. A second operator changes nothing."""

from collections import Counter

import pytest
import yaml

from tests.support.cluster.access import Api, ApiError, path
from tests.support.cluster.jobs import a_job
from tests.support.cluster.operators import tracebacks
from tests.support.repository import ROOT
from tests.support.waiting import wait_until

MAX_WRITES = 50
"""Creates, patches and Events for a job of 10 rounds with 3 clients."""
LEASES = "leases"


def writes_of(proxy, namespace):
    return Counter(call for call in proxy.writes(namespace).elements() if LEASES not in call)


def renewals(proxy):
    return sum(call.is_write and call.resource == LEASES for call in proxy.calls)


def test_the_writes_of_a_job_keep_to_a_budget_and_events_come_after_their_status(cluster, operators, namespace):
    with cluster.proxy() as proxy:
        operators.start(namespace, proxy=proxy)
        cluster.submit(namespace, a_job("j", clients=3, rounds=10, evaluation={"modes": ["Evaluator"]}))
        cluster.until_phase(namespace, "j", "Complete")
        wait_until(lambda: len(cluster.pods(namespace, "j")) == 1, "the release of the clients")
        wait_until(lambda: any("Complete" in event["message"] for event in cluster.events(namespace)), "the last Event")
        settled, before = writes_of(proxy, namespace), renewals(proxy)
        wait_until(lambda: renewals(proxy) >= before + 2, "two renewals of the Lease by the idle operator")
        written = writes_of(proxy, namespace)

    assert written.total() <= MAX_WRITES, written
    assert (written - settled).total() <= 2, "only the counts of pods that have just gone"
    calls = [call for call in proxy.calls if call.namespace == namespace]
    event_calls = [call for call in calls if call.resource == "events"]
    assert event_calls
    for event in event_calls:
        version = event.body["involvedObject"]["resourceVersion"]
        (status,) = [call for call in calls if call.resource == "federatedjobs/status" and call.version == version]
        assert status.at < event.at
    refused = [(call.resource, call.code) for call in calls if call.is_write and call.code >= 400]
    assert refused in ([], [("federatedjobs/status", 409)]), "one status may cross the annotation of the job"


def test_no_event_is_emitted_for_an_unwritten_status(cluster, operators, namespace):
    with cluster.proxy() as proxy:
        operators.start(namespace, proxy=proxy)
        proxy.spoil = lambda call: 500 if call.resource == "federatedjobs/status" else None
        cluster.submit(namespace, a_job("j", rounds=1))
        wait_until(lambda: proxy.refused >= 3, "three tries to write the status")
        assert cluster.events(namespace) == []
        assert cluster.pods(namespace, "j") == []
        proxy.spoil = lambda _: None
        cluster.until_phase(namespace, "j", "Complete")
        # Keep the proxy open: the last Event follows the status that it reports.
        wait_until(lambda: [event for event in cluster.events(namespace) if "Complete" in event["message"]], "an Event")


@pytest.fixture
def limited(cluster, namespace):
    """Create a ServiceAccount with the chart's permissions in one job namespace and the operator's namespace."""
    own = f"{namespace}-operator"
    cluster.server.create_namespace(own)
    documents = [
        item
        for item in yaml.safe_load_all((ROOT / "dist/install.yaml").read_text(encoding="utf-8"))
        if item is not None
    ]
    (for_itself,) = [item for item in documents if item["kind"] == "Role"]
    (for_jobs,) = [
        item for item in documents if item["kind"] == "ClusterRole" and item["metadata"]["name"].endswith("-jobs")
    ]
    for where, rules in ((own, for_itself["rules"]), (namespace, for_jobs["rules"])):
        cluster.allow("operator", own, where, rules)
    return own, cluster.access.who(cluster.server.service_account_token(own, "operator"))


def test_an_operator_of_one_namespace_needs_rights_in_that_namespace_only(cluster, operators, namespace, limited):
    own, access = limited
    other = f"{namespace}-other"
    cluster.server.create_namespace(other)
    with cluster.proxy() as proxy:
        operator = operators.start(namespace, proxy=proxy, access=access, own_namespace=own)
        for where in (namespace, other):
            cluster.submit(where, a_job("j", ttlSecondsAfterFinished=1, evaluation={"modes": ["Evaluator"]}))

        wait_until(lambda: cluster.api.find("federatedjobs", namespace, "j") is None, "the whole life of the job")

        assert "status" not in cluster.job(other, "j")
        assert [call for call in proxy.calls if call.code == 403] == []
        assert "forbidden" not in operator.log().lower()
        assert tracebacks(operator) == []
    limited_api = Api(access)
    for where, verb in ((path("secrets", namespace), "GET"), (path("pods", other), "GET"), (path("nodes"), "GET")):
        with pytest.raises(ApiError, match="forbidden"):
            limited_api.call(verb, where)
    limited_api.close()
    cluster.clear(other)
