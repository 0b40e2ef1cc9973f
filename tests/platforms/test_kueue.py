"""Jobs in the queue of examples/70-kueue, which has four GPUs, under the real Kueue."""

import pytest

from tests.platforms.kueue import API, running_kueue
from tests.support.cluster.jobs import a_job, a_steered_job, has_trained, hold, release
from tests.support.kubectl import condition
from tests.support.repository import ROOT
from tests.support.waiting import wait_until

pytestmark = pytest.mark.timeout(3600)  # the first test may compile Kueue

NEVER_STARTS = {"image": "missing/client:1"}


@pytest.fixture(scope="module")
def kueue(api_server, tmp_path_factory):
    with running_kueue(api_server, tmp_path_factory.mktemp("kueue")) as daemon:
        yield daemon


@pytest.fixture(autouse=True)
def _queue(kueue, cluster, home):
    done = cluster.server.kubectl("apply", "-n", home, "-f", ROOT / "examples/70-kueue/queue.yaml")
    assert done.returncode == 0, done.stderr
    yield
    cluster.clear_all()
    wait_until(lambda: not cluster.leftovers(home, ["pods"]), lambda: f"the end of all pods:\n{kueue.tail()}")


def queued(job, *, urgent=False):
    priority = {"kueue.x-k8s.io/priority-class": "urgent"} if urgent else {}
    job["metadata"]["labels"] = {"kueue.x-k8s.io/queue-name": "team-a", **priority}
    return job


def until_workload(cluster, home, name, kind, status="True"):
    """Wait for a Workload of a job with a condition, and return the sizes of its pod sets."""

    def sizes(_status):
        for item in cluster.api.call("GET", f"{API}/namespaces/{home}/workloads")["items"]:
            has_condition = condition(item.get("status", {}), kind).get("status") == status
            if item["metadata"]["name"].startswith(f"{name}-") and has_condition:
                return sorted(entry["count"] for entry in item["spec"]["podSets"])
        return None

    return cluster.until(home, name, sizes, f"a Workload with {kind}={status}")


def gated(cluster, home, name):
    return [
        pod["metadata"]["labels"]["fedjob.dev/role"]
        for pod in cluster.pods(home, name)
        if pod["spec"].get("schedulingGates")
    ]


def digest(cluster, home, name):
    return cluster.until_phase(home, name, "Complete")["model"]["digest"]


def test_a_job_is_admitted_as_a_whole_when_another_is_suspended(cluster, home, tmp_path):
    cluster.submit(home, queued(a_job("first", clients=1, group={"gpus": 2, "device": "CPU", **NEVER_STARTS})))
    until_workload(cluster, home, "first", "Admitted")

    cluster.submit(home, queued(a_steered_job("second", tmp_path, evaluated=True, group={"gpus": 2, "device": "CPU"})))

    assert until_workload(cluster, home, "second", "QuotaReserved", "False") == [1, 2]
    cluster.until_reason(home, "second", "Unschedulable")
    assert gated(cluster, home, "second") == ["client", "client", "evaluator"]  # although one client would fit
    cluster.change(home, "first", suspend=True)
    cluster.until_phase(home, "first", "Suspended")
    cluster.until_phase(home, "second", "Complete")
    queue = f"{API}/clusterqueues/training"
    wait_until(lambda: not cluster.api.call("GET", queue)["status"].get("reservingWorkloads"), "a free quota")


def test_a_client_of_two_nodes_gets_the_gpus_of_both_or_none(cluster, home):
    on_gpus = {"gpus": 2, "device": "CPU", **NEVER_STARTS}
    cluster.submit(home, queued(a_job("first", clients=1, group=on_gpus)))
    until_workload(cluster, home, "first", "Admitted")

    sharded = on_gpus | {"trainer": "train.py", "nodes": 2}
    cluster.submit(home, queued(a_job("second", clients=1, group=sharded, evaluation={"modes": []})))

    assert sum(until_workload(cluster, home, "second", "QuotaReserved", "False")) == 2
    assert gated(cluster, home, "second") == ["client", "client"]  # although one node would fit
    cluster.change(home, "first", suspend=True)
    assert sum(until_workload(cluster, home, "second", "Admitted")) == 2
    cluster.until(home, "second", lambda _: not gated(cluster, home, "second"), "both pods without their gates")


def test_a_preempted_job_returns_with_the_digest_of_an_undisturbed_one(cluster, home, tmp_path):
    low, high = (a_steered_job(name, tmp_path / name, group={"gpus": 2, "device": "CPU"}) for name in ("low", "high"))
    hold(tmp_path / "low", 2)
    hold(tmp_path / "high", 2)
    cluster.submit(home, queued(low))
    cluster.until(home, "low", lambda _: has_trained(tmp_path / "low", 2), "round 2")

    cluster.submit(home, queued(high, urgent=True))

    cluster.until_committed(home, "high", 1)
    cluster.until(home, "low", lambda _: gated(cluster, home, "low") == ["client"] * 2, "a new pod group")
    assert cluster.committed(home, "low") == 1
    assert "Preempted" in {event["reason"] for event in cluster.events(home)}
    release(tmp_path / "low", 2)
    release(tmp_path / "high", 2)
    assert digest(cluster, home, "high") == digest(cluster, home, "low")


def test_a_waiting_job_can_be_suspended(cluster, home):
    cluster.submit(home, queued(a_job("j", group={"gpus": 4, "device": "CPU"})))
    until_workload(cluster, home, "j", "QuotaReserved", "False")
    cluster.change(home, "j", suspend=True)
    cluster.until_phase(home, "j", "Suspended")
    assert cluster.pods(home, "j") == []


def test_a_deleted_pod_is_replaced_in_its_group(cluster, home, tmp_path):
    hold(tmp_path, 2)
    cluster.submit(home, queued(a_steered_job("j", tmp_path, group={"gpus": 2, "device": "CPU"})))
    cluster.until(home, "j", lambda _: has_trained(tmp_path, 2), "round 2")
    deleted, kept = cluster.pod_names(home, "j", "client")

    cluster.api.delete("pods", home, deleted)

    def running():
        return {name for space, name in cluster.programs() if space == home and "client" in name}

    cluster.until(home, "j", lambda _: running() - {deleted, kept}, "a replacement")
    assert kept in running()
    release(tmp_path, 2)
    cluster.until_phase(home, "j", "Complete")


def test_pods_per_round_take_turns_in_a_quota_that_is_too_small_for_all(cluster, home, tmp_path):
    cluster.submit(
        home, queued(a_steered_job("j", tmp_path, rounds=1, clientPods="PerRound", group={"gpus": 4, "device": "CPU"}))
    )
    assert cluster.until_phase(home, "j", "Complete")["rounds"]["committed"] == 1


def test_members_do_not_count_as_pods_of_the_group(cluster, home):
    groups = [{"name": "here", "replicas": 2, **NEVER_STARTS}, {"name": "outside", "external": {"minClients": 3}}]
    cluster.submit(home, queued(a_job("j", clientGroups=groups)))
    assert until_workload(cluster, home, "j", "Admitted") == [2]


def group(name, cpu, **fields):
    container = {"name": "client", "resources": {"requests": {"cpu": cpu}}, "env": [{"name": "SITE", "value": name}]}
    return {"name": name, "replicas": 1, "template": {"spec": {"containers": [container]}}, **NEVER_STARTS, **fields}


EIGHT_SHAPES = [group(f"site-{number}", f"1{number}m") for number in range(8)]


@pytest.mark.parametrize(
    "ninth",
    [{"clientGroups": [*EIGHT_SHAPES, group("ninth", "9m")]}, {"evaluation": {"modes": ["Evaluator"]}}],
    ids=["group", "evaluator"],
)
def test_nine_shapes_are_refused_before_any_pod_exists(cluster, home, ninth):
    cluster.submit(home, queued(a_job("j", **{"clientGroups": EIGHT_SHAPES, **ninth})))
    accepted = cluster.until(home, "j", lambda status: condition(status, "Accepted"), "a verdict")
    assert "9 pod shapes, but Kueue admits at most 8" in accepted["message"]
    assert (accepted["status"], cluster.pods(home, "j")) == ("False", [])


def test_more_groups_are_admitted_if_their_pods_have_eight_shapes(cluster, home):
    more = [group("same", "10m"), group("spelt", "0.01"), group("empty", "9m", replicas=0, maxReplicas=1)]
    cluster.submit(home, queued(a_job("j", clientGroups=[*EIGHT_SHAPES, *more])))
    assert until_workload(cluster, home, "j", "Admitted") == [1] * 7 + [3]


def test_the_limit_can_be_read_without_any_role(cluster, home):
    token = cluster.server.service_account_token(home, "nobody")
    config = cluster.server.kubeconfig(cluster.folder / "nobody", token=token)
    assert "podSets" in cluster.server.kubectl("get", "--raw", f"/openapi/v3{API}", kubeconfig=config).stdout
