"""A container freezes in the middle of a job."""

from tests.e2e.jobs import JOB_SECONDS, LONG_TRAINING, MANY_ROUNDS, client_selector, digits
from tests.support.kubectl import command, committed


def silent(status):
    return status["clients"].get("silent", [])


def test_a_frozen_party_is_named_and_left_out_until_it_thaws(kubectl):
    def until(condition, what):
        return kubectl.wait_for_job("frozen", condition, what, JOB_SECONDS)

    def contributors(status):
        return status["recentRounds"][-1]["contributors"]

    spec = {"privacy": {"secureAggregation": {}}, "roundPolicy": {"minReports": 3, "onSilence": "LeaveOut"}}
    kubectl.apply(digits("frozen", rounds=MANY_ROUNDS, clients=4, training=LONG_TRAINING, **spec))
    until(lambda status: committed(status) >= 1, "round 1")
    pod = max(kubectl.list("pods", client_selector("frozen")), key=lambda pod: pod["metadata"]["name"])
    container = pod["status"]["containerStatuses"][0]["containerID"].removeprefix("containerd://")
    tasks = ("docker", "exec", pod["spec"]["nodeName"], "ctr", "--namespace", "k8s.io", "tasks")

    while True:
        command(*tasks, "pause", container)
        try:
            (entry,) = silent(until(silent, "a silent client"))
            assert entry["client"] == 3
            if entry.get("leftOut"):
                until(lambda status: contributors(status) == [0, 1, 2], "a round without it")
                break
            assert "sealed sum" in entry["message"]  # it froze in the moment between the seal and its seed
        finally:
            command(*tasks, "resume", container)
        until(lambda status: not silent(status), "its return")
    until(lambda status: not silent(status) and contributors(status) == [0, 1, 2, 3], "a round with it")
