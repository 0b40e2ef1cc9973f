"""Jobs from apply to delete, on real containers."""

import re

import fedjob
from tests.e2e.jobs import JOB_SECONDS, client_selector, digits, is_complete, job_selector
from tests.support.kubectl import RESOURCE
from tests.support.waiting import wait_until


def test_a_finished_job_keeps_its_logs_and_its_volume_and_its_name_can_be_used_again(kubectl):
    job = digits("kept", rounds=2, clients=2, aggregator={"storage": {"size": "64Mi"}})
    kubectl.apply(job)
    kubectl("wait", "--for=condition=Complete", f"{RESOURCE}/kept", f"--timeout={int(JOB_SECONDS)}s", seconds=200)
    first = kubectl.status("kept")
    wait_until(lambda: not kubectl.names("pods", client_selector("kept")), "the end of the client pods")
    logs = fedjob.open("kept", namespace=kubectl.namespace).logs(role="client", index=0)
    assert re.search(r"^\[pod/kept-client-0-\d+/client, deleted\] .*round 2", logs, re.MULTILINE), logs

    kubectl("delete", RESOURCE, "kept", seconds=30)
    (volume,) = kubectl.names("persistentvolumeclaims", job_selector("kept"))
    kubectl.apply(job)  # immediately, while the old job's pods are terminating
    again = kubectl.wait_for_job("kept", is_complete, "Complete", JOB_SECONDS)
    assert again["model"]["digest"] == first["model"]["digest"]
    assert len(kubectl.names("persistentvolumeclaims", job_selector("kept")) - {volume}) == 1
