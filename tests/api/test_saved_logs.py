"""The logs of deleted pods, which the operator reads through a real API server."""

import re
import warnings

import pytest

import fedjob
from tests.support.cluster.jobs import a_job, a_steered_job
from tests.support.waiting import wait_until


@pytest.fixture
def opened(cluster, home, tmp_path):
    """Return a function that opens the job `j`, as the administrator or with a token."""
    with cluster.proxy() as proxy:

        def open_as(token=cluster.access.token):
            proxy.token = token
            return fedjob.open("j", kubeconfig=cluster.access.who(token).at(proxy.url).kubeconfig(tmp_path / "k", home))

        yield open_as


def without_pods(cluster, home, phase="Complete"):
    cluster.until_phase(home, "j", phase)
    cluster.change(home, "j", suspend=True)
    wait_until(
        lambda: all(pod["status"]["phase"] == "Failed" for pod in cluster.pods(home, "j")), "the end of all pods"
    )


def pods_in(logs):
    return set(re.findall(r"^\[pod/j-(\S+)/\w+, deleted\] ", logs, re.MULTILINE))


def test_all_programs_of_a_complete_job_keep_their_logs_for_those_who_may_read_secrets(cluster, home, opened):
    cluster.submit(home, a_job("j", clients=4, group={"clientsPerPod": 2}, evaluation={"modes": ["Evaluator"]}))
    without_pods(cluster, home)
    run = opened()
    aggregator = run.logs(role="aggregator")
    assert (pods_in(aggregator), cluster.pods(home, "j")) == ({"aggregator-0-0"}, [])
    assert pods_in(run.logs(role="evaluator")) == {"evaluator-0-0"}
    assert len(run.logs(role="evaluator", tail=1).splitlines()) == 1
    assert "\n".join(map(str, run.iter_logs(role="aggregator", follow=True))) == aggregator
    with pytest.warns(fedjob.FedjobWarning, match="has no log of aggregator 1: it has no such aggregator"):
        assert run.logs(role="aggregator", index=1) == ""
    assert pods_in(run.logs(role="client", index=3)) == {"client-2-0"}  # starts an aggregator, for the failures
    run.stop()
    without_pods(cluster, home)
    assert run.logs(role="aggregator") == aggregator

    rules = [{"apiGroups": ["", "fedjob.dev"], "resources": ["federatedjobs", "pods", "pods/log"], "verbs": ["*"]}]
    cluster.allow("viewer", home, home, rules)
    viewer = opened(cluster.server.service_account_token(home, "viewer"))
    with pytest.warns(fedjob.FedjobWarning, match="deleted pods: you need permission to list secrets"):
        assert viewer.logs(role="evaluator") == ""

    assert len(cluster.api.list("secrets", home, fieldSelector="type=fedjob.dev/logs")) == 1
    cluster.delete(home, "j")
    wait_until(lambda: not cluster.api.list("secrets", home), "the end of the job's Secrets")


def test_a_client_keeps_the_logs_of_its_pods_of_several_rounds(cluster, home, opened):
    cluster.submit(home, a_job("j", clients=2, rounds=4, clientPods="PerRound", roundPolicy={"clientsPerRound": 1}))
    cluster.until_phase(home, "j", "Complete")
    wait_until(lambda: not cluster.pods(home, "j", "client"), "the end of the clients")
    logs = opened().logs(role="client", tail=-1)
    assert set(re.findall(r"round (\d)", logs)) >= {"1", "2", "3", "4"}, logs


def test_a_failed_job_has_the_logs_of_its_healthy_clients_too(cluster, home, opened, folder):
    cluster.submit(home, a_steered_job("j", folder, parameters={"fail": 1}, roundPolicy={"maxAttempts": 1}))
    cluster.until_phase(home, "j", "Failed")
    wait_until(lambda: cluster.pod_names(home, "j", "client") == ["j-client-1-0"], "the end of client 0")
    with warnings.catch_warnings():
        warnings.simplefilter("error")
        logs = opened().logs(role="client")
    assert (pods_in(logs), "[pod/j-client-1-0/client] " in logs) == ({"client-0-0"}, True)
