"""A job names the site whose pod is held up and the reason, and waits for it beyond its deadlines."""

import time

import pytest

from tests.integration.federation.pods.jobs import (
    FAKE_GPU,
    IMAGE,
    PODS,
    Gate,
    federation,
    job,
    outcome,
    wait_for_reason,
)
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

DEADLINE_SECONDS = 30
LOADING_SECONDS = 60
"""The operator's limit for a request that gives a client its job."""
INTERNALS = ("nodes are available", "nvidia.com", "training-", "pull access denied", "has not admitted")


def assert_waits(heart, run, reason, seconds=0):
    wait_for_reason(run, "north", reason)
    time.sleep(seconds)
    status = wait_for_reason(run, "north", reason)
    told = status + run.output + heart.hub.view().model_dump_json()
    assert [words for words in INTERNALS if words in told] == []


def test_a_job_waits_for_a_gpu_beyond_its_deadlines(tmp_path, in_processes):
    deadlines = {
        "startupDeadlineSeconds": DEADLINE_SECONDS,
        "roundPolicy": {"deadlineSeconds": DEADLINE_SECONDS, "maxAttempts": 1},
        "evaluation": {"modes": ["Clients"], "deadlineSeconds": DEADLINE_SECONDS},
    }
    with federation(tmp_path, PODS) as heart:
        cluster = heart.clusters["north"]
        gates = [Gate(heart, "north", step) for step in ("training-2", "evaluation-2")]
        cluster.gpus = 0
        run = heart.approved(job("class", "patient", **deadlines))
        assert_waits(heart, run, "waits for a GPU", LOADING_SECONDS + 10)
        assert len(cluster.jobs()) == 1
        assert len(cluster.received) == 2  # the first Job, with its Secret, has kept its place
        cluster.gpus = 1
        for gate in gates:
            gate.reached()
            cluster.gpus = 0
            cluster.evict_pod()
            assert_waits(heart, run, "waits for a GPU", DEADLINE_SECONDS + 10)
            gate.open()
            cluster.gpus = 1

        assert outcome(heart, run) == in_processes["class"]
        heart.assert_nothing_is_left()


def test_a_job_with_an_image_names_each_reason_in_turn(tmp_path, in_processes):
    with federation(tmp_path, {name: {"images": ["registry.example.org/team/"]} for name in PODS}) as heart:
        cluster = heart.clusters["north"]
        cluster.admits = False
        cluster.gpus = 0
        cluster.pulls = False
        run = heart.approved(job("script", "reasons", group=FAKE_GPU | {"image": IMAGE}))
        assert_waits(heart, run, "waits in the site's queue")
        cluster.admits = True
        assert_waits(heart, run, "waits for a GPU")
        assert "Insufficient nvidia.com/gpu" in heart.agents["north"].command("jobs", "-o", "json").stdout
        cluster.gpus = 1
        assert_waits(heart, run, "waits for its image")
        cluster.pulls = True

        assert outcome(heart, run) == in_processes["script"]
        assert [pod.containers[-1]["image"] for pod in cluster.trainers()] == [IMAGE]
        heart.assert_nothing_is_left()


def test_an_idle_pod_gives_its_gpu_to_a_waiting_job(heart, in_processes):
    north = heart.clusters["north"]
    with Gate(heart, "east", "training-2") as gate:
        first = heart.approved(job("script", "first"))
        gate.reached()
        pods_before = len(north.trainers())
        second = heart.approved(job("class", "second"))
        second.wait_until(lambda: len(north.trainers()) > pods_before, "a pod of the second job")

    assert outcome(heart, first) == in_processes["script"]
    assert outcome(heart, second) == in_processes["class"]
    assert north.most_gpus == 1
    heart.assert_nothing_is_left()


def test_a_pod_that_holds_a_gpu_without_a_device_is_replaced_until_the_job_fails(tmp_path):
    with federation(tmp_path, PODS) as heart:
        run = heart.approved(job("class", "idle", group={"gpus": 1}, startupDeadlineSeconds=DEADLINE_SECONDS))
        wait_for_reason(run, "north", "held a GPU but computed on the CPU")
        assert "there is no device of a GPU" in heart.agents["north"].command("jobs", "-o", "json").stdout
        run.wait_until(lambda: run.folder.status().phase == "Failed", "the failure")

        status = run.folder.status()
        assert (status.reason, status.rounds.committed) == ("GpuUnavailable", -1)
        assert "device: CPU" in status.message
        assert "device of a GPU" not in status.model_dump_json()  # the cause stays at the site
        north = heart.agents["north"]
        assert len(heart.clusters["north"].started) > 1
        wait_until(lambda: "Failed" in north.command("jobs").stdout, "the end at the site")
        assert "computed on the CPU" in north.command("jobs").stdout
        heart.assert_nothing_is_left()
