"""GPUs on a cluster: the real scheduler and the kubelet's real device manager, with devices of a fake plugin."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.e2e.gpus import FAKE_GPU, GPU, Gpus, all_names, devices_of
from tests.e2e.jobs import (
    JOB_SECONDS,
    LONG_TRAINING,
    MANY_ROUNDS,
    REASON_SECONDS,
    UNEVALUATED,
    client_selector,
    digits,
    fix_group,
    is_complete,
    is_ending,
    job_selector,
    local_digest,
    more_rounds,
    running,
    suspend,
    uids_of,
)
from tests.support.kubectl import RESOURCE, Kubectl, committed, condition
from tests.support.waiting import wait_until


@pytest.fixture
def gpus(plugin: Gpus) -> Gpus:
    """Two GPUs, reset after the previous test."""
    plugin.start()
    plugin.set(2)
    return plugin


def until_unavailable(kubectl: Kubectl, name: str) -> str:
    """Wait until a job reports that its clients get no GPU, and return the message."""

    def waits(status: dict) -> bool:
        return condition(status, "ClientsReady").get("reason") == "GpuUnavailable"

    return condition(kubectl.wait_for_job(name, waits, "GpuUnavailable", REASON_SECONDS), "ClientsReady")["message"]


def test_clients_wait_for_the_plugin_get_dedicated_gpus_and_outlast_it(kubectl, plugin):
    plugin.stop()
    kubectl.apply(digits("job", clients=2, rounds=MANY_ROUNDS, group=FAKE_GPU, training=LONG_TRAINING))
    assert f"Insufficient {GPU}" in until_unavailable(kubectl, "job")
    plugin.start()
    plugin.set(2)
    status = kubectl.wait_for_job("job", lambda status: committed(status) >= 1, "round 1", JOB_SECONDS)
    assert status["gpus"] == {"requested": 2, "held": 2, "waiting": 0}
    clients = running(kubectl, client_selector("job"))
    assert {devices_of(kubectl, pod) for pod in clients} == all_names(2)
    for pod in clients:
        resources = kubectl.get("pod", pod)["spec"]["containers"][0]["resources"]
        assert (resources["limits"][GPU], resources["requests"][GPU]) == ("1", "1")
    (aggregator,) = running(kubectl, f"{job_selector('job')},fedjob.dev/role=aggregator")
    assert devices_of(kubectl, aggregator) == "void"
    shown = kubectl("get", "federatedjobs.fedjob.dev", "job", "-o", "wide")
    assert "2/2" in shown.splitlines()[1], shown

    uids = uids_of(kubectl, client_selector("job"))
    plugin.stop()
    more_rounds(kubectl, "job")
    assert uids_of(kubectl, client_selector("job")) == uids


def test_a_waiting_job_gives_back_the_gpu_that_a_started_one_has_lost(kubectl, gpus):
    gpus.set(4)
    small = {"clients": 3, "rounds": MANY_ROUNDS, "group": FAKE_GPU, **UNEVALUATED}
    kubectl.apply(digits("first", training=LONG_TRAINING, **small))
    kubectl.wait_for_job("first", lambda status: committed(status) >= 1, "round 1", JOB_SECONDS)
    kubectl.apply(digits("second", **small))

    def holds_one(status: dict) -> bool:
        return status.get("gpus") == {"requested": 3, "held": 1, "waiting": 2}

    kubectl.wait_for_job("second", holds_one, "the fourth GPU", JOB_SECONDS)
    kubectl("delete", "pod", running(kubectl, client_selector("first"))[0])
    kubectl.wait_for_job("second", lambda status: "continuedAt" in status.get("givingWay", {}), "a trial", JOB_SECONDS)
    more_rounds(kubectl, "first")
    kubectl.wait_for_job("second", holds_one, "the return of its pods", JOB_SECONDS)
    kubectl("delete", RESOURCE, "first", "--wait=false")
    status = kubectl.wait_for_job("second", lambda status: committed(status) >= 1, "round 1", JOB_SECONDS)
    assert (status.get("failedAttempts", 0), status.get("stoppedPods")) == (0, None)


def test_an_unhealthy_gpu_is_not_reallocated_and_rounds_continue_without_it(kubectl, gpus):
    quorum = {"minClients": 1, "joinWaitSeconds": 1, "roundPolicy": {"minReports": 1, "deadlineSeconds": 10}}
    kubectl.apply(digits("job", clients=2, rounds=MANY_ROUNDS, group=FAKE_GPU, training=LONG_TRAINING, **quorum))
    kubectl.wait_for_job("job", lambda status: status.get("clients", {}).get("ready") == 2, "both clients", JOB_SECONDS)
    kubectl.wait_for_job("job", lambda status: committed(status) >= 1, "round 1", JOB_SECONDS)
    first, second = running(kubectl, client_selector("job"))
    lost = devices_of(kubectl, first)
    gpus.set(2, unhealthy=[lost])
    kubectl("delete", "pod", first, "--wait=false")

    def waits(status: dict) -> bool:
        return status.get("gpus") == {"requested": 2, "held": 1, "waiting": 1}

    before = committed(kubectl.wait_for_job("job", waits, "one waiting client", JOB_SECONDS))
    kubectl.wait_for_job(
        "job", lambda status: waits(status) and committed(status) > before + 1, "rounds without it", JOB_SECONDS
    )
    assert running(kubectl, client_selector("job")) == [second]
    gpus.set(2)
    kubectl.wait_for_job("job", lambda status: status["gpus"]["held"] == 2, "both clients", JOB_SECONDS)


def test_requests_that_no_node_can_meet_are_reported_and_fixable(kubectl, gpus):
    template = {"spec": {"containers": [{"name": "client", "resources": {"limits": {"nvidia.com/mig-1g.5gb": 1}}}]}}
    kubectl.apply(digits("sliced", clients=1, rounds=1, group={"template": template, "device": "CPU"}, **UNEVALUATED))
    kubectl.apply(digits("greedy", rounds=2, clients=2, group=FAKE_GPU | {"gpus": 3}))

    def waits(status: dict) -> bool:
        return status.get("reason") == "GpuUnavailable" and status.get("gpus", {}).get("waiting") == 6

    status = kubectl.wait_for_job("greedy", waits, "GpuUnavailable", REASON_SECONDS)
    assert f"Insufficient {GPU}" in status["message"]
    assert status["gpus"] == {"requested": 6, "held": 0, "waiting": 6}
    assert "nvidia.com/mig-1g.5gb" in until_unavailable(kubectl, "sliced")
    fix_group(kubectl, "greedy", {"gpus": 1})
    kubectl.wait_for_job("greedy", is_complete, "Complete", JOB_SECONDS)
    wait_until(lambda: not running(kubectl, client_selector("greedy")), "the return of the GPUs")


@contextmanager
def watched(kubectl: Kubectl, name: str) -> Iterator[list[tuple[int, int]]]:
    """Sample the number of client pods of a job and the number of GPUs in its status."""
    seen: list[tuple[int, int]] = []
    over = threading.Event()

    def look() -> None:
        while not over.wait(0.2):
            pods = [pod for pod in kubectl.list("pods", client_selector(name)) if not is_ending(pod)]
            seen.append((len(pods), kubectl.status(name).get("gpus", {}).get("held", 0)))

    looking = threading.Thread(target=look)
    looking.start()
    try:
        yield seen
    finally:
        over.set()
        looking.join()


SAMPLED = {"rounds": 2, "clients": 8, "roundPolicy": {"clientsPerRound": 4, "deadlineSeconds": 300}, **UNEVALUATED}
"""Four of eight clients in each round."""


def test_eight_clients_share_two_gpus_in_waves_and_a_suspension_repeats_the_round(kubectl, gpus, tmp_path):
    def second_wave(status: dict) -> bool:
        """Return whether two clients of round 2 have finished and two others hold their GPUs."""
        current = status.get("currentRound") or {}
        return current.get("number") == 2 and current.get("reported", 0) >= 1

    kubectl.apply(digits("job", clientPods="PerRound", group=FAKE_GPU, **SAMPLED))
    with watched(kubectl, "job") as seen:
        kubectl.wait_for_job("job", second_wave, "the second wave of round 2", JOB_SECONDS)
        assert suspend(kubectl, "job").get("gpus", {}).get("held", 0) == 0
    assert not kubectl.names("pods", job_selector("job"))
    assert max(held for _, held in seen) == 2
    assert max(pods for pods, _ in seen) <= 4
    kubectl.patch(RESOURCE, "job", {"spec": {"suspend": False}})
    resumed = kubectl.wait_for_job("job", is_complete, "Complete", JOB_SECONDS)
    assert resumed["model"]["digest"] == local_digest(tmp_path, digits("job", **SAMPLED))


def test_a_pod_that_the_kubelet_refuses_for_its_gpu_is_replaced(kubectl, gpus):
    gpus.set(2, refuses=True)
    kubectl.apply(digits("job", clients=2, rounds=2, group=FAKE_GPU))

    def refused(status: dict) -> bool:
        cond = condition(status, "ClientsReady")
        return cond.get("reason") == "GpuUnavailable" and "can be given" in cond["message"]

    kubectl.wait_for_job("job", refused, "the kubelet's refusal", REASON_SECONDS)
    gpus.set(2)
    status = kubectl.wait_for_job("job", is_complete, "Complete", JOB_SECONDS)
    assert committed(status) == 2


def test_a_client_on_the_cpu_is_replaced_until_its_job_fails_or_gets_the_device_cpu(kubectl, gpus, loaded_images):
    image = loaded_images["client"]
    small = {"spec": {"containers": [{"name": "client", "resources": {"requests": {"cpu": "50m", "memory": "128Mi"}}}]}}
    spec = {"clients": 1, "rounds": 2, "model": {"name": "softmax"}}
    group = {"gpus": 1, "image": image, "template": small}
    kubectl.apply(digits("left", group=group, startupDeadlineSeconds=45, **spec))
    kubectl.apply(digits("corrected", group=group, **spec))

    def says_why(status: dict) -> bool:
        return all(words in status.get("message", "") for words in ("no NVIDIA driver", "device: CPU"))

    kubectl.wait_for_job("corrected", says_why, "the cause and the remedy", JOB_SECONDS)
    fix_group(kubectl, "corrected", {"device": "CPU"})
    assert committed(kubectl.wait_for_job("corrected", is_complete, "Complete", JOB_SECONDS)) == 2

    kubectl("wait", "--for=condition=Failed", f"{RESOURCE}/left", "--timeout=120s", seconds=130)
    left = kubectl.status("left")
    assert (left["reason"], says_why(left), committed(left) < 0) == ("GpuUnavailable", True, True)
    assert len(left["stoppedPods"]) > 1
    wait_until(lambda: not running(kubectl, client_selector("left")), "the return of the GPU")
