"""Pods are killed in the middle of a job."""

from pathlib import Path

from tests.e2e.jobs import (
    JOB_SECONDS,
    LONG_TRAINING,
    MANY_ROUNDS,
    digits,
    is_complete,
    job_selector,
    more_rounds,
    running,
)
from tests.support.kubectl import RESOURCE
from tests.support.runs import fedjob


def test_a_job_whose_client_and_aggregator_are_killed_ends_with_the_undisturbed_model(kubectl):
    kubectl.apply(digits("killed", rounds=MANY_ROUNDS, clients=2, training=LONG_TRAINING))
    more_rounds(kubectl, "killed")
    for role in ("client", "aggregator"):
        pod = running(kubectl, f"{job_selector('killed')},fedjob.dev/role={role}")[0]
        kubectl("delete", "pod", pod, "--now")
        model = more_rounds(kubectl, "killed")["model"]
    described = fedjob("describe", "killed", "-n", kubectl.namespace, cwd=Path.cwd()).stdout
    assert "lost its pod: Evicted: the pod was deleted" in described
    kubectl("delete", RESOURCE, "killed")
    kubectl.apply(digits("undisturbed", rounds=model["round"], clients=2, training=LONG_TRAINING))
    status = kubectl.wait_for_job("undisturbed", is_complete, "Complete", JOB_SECONDS)
    assert status["model"]["digest"] == model["digest"]
