"""A pod that the real kubelet stops for its own storage limit is reported with that cause, whatever its exit code."""

import json
from pathlib import Path

from tests.e2e.jobs import JOB_SECONDS, LONG_TRAINING, MANY_ROUNDS, digits
from tests.support.runs import fedjob

FILL = "test -e /tmp/download || head -c 60M /dev/zero > /tmp/download"
"""As a probe, it runs only once the client is ready, and handles signals."""


def filling(name, *variables):
    """Build a group whose client writes more than it may. With exit code 0, only the pod's Events have the cause."""
    container = {
        "name": "client",
        "env": list(variables),
        "resources": {"limits": {"ephemeral-storage": "20Mi"}},
        "livenessProbe": {"exec": {"command": ["sh", "-c", FILL]}, "timeoutSeconds": 60},
    }
    return {"name": name, "replicas": 1, "backoffLimit": 0, "template": {"spec": {"containers": [container]}}}


def test_an_eviction_for_storage_has_its_cause_and_remedy(kubectl):
    groups = [filling("usual"), filling("zero", {"name": "FEDJOB_STOPPED_EXIT_CODE", "value": "0"})]
    spec = {"clientGroups": groups, "evaluation": {"modes": []}, "objective": None, "minClients": 2}
    kubectl.apply(digits("full", rounds=MANY_ROUNDS, training=LONG_TRAINING, **spec))

    def are_stopped(status):
        return len(status.get("stoppedPods", ())) == 2

    status = kubectl.wait_for_job("full", are_stopped, "two evictions", 2 * JOB_SECONDS)
    for stop in status["stoppedPods"]:
        assert (stop["reason"], stop["isFailure"]) == ("Evicted", True)
        assert "ephemeral local storage usage exceeds" in stop["message"]
    described = json.loads(fedjob("describe", "full", "-n", kubectl.namespace, "-o", "json", cwd=Path.cwd()).stdout)
    assert "(given up)" in described["cause"]
    assert described["remedy"].startswith("Raise the limit of `ephemeral-storage`")
    assert "(counts as a failure)" in kubectl("get", "events", "--field-selector=involvedObject.name=full")
