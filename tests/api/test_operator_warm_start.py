"""Warm start from another job's model on a real API server: waiting for the source, and access to it."""

from tests.support.cluster.jobs import a_job, a_steered_job, hold, release
from tests.support.waiting import wait_until


def begun_with(name, checkpoint="Final", **rest):
    return {"name": "linear", "initFrom": {"federatedJob": {"name": name, "checkpoint": checkpoint, **rest}}}


def test_a_job_waits_without_pods_for_another_one_and_then_begins_with_its_model(cluster, home):
    cluster.submit(home, a_job("second", rounds=1, seed=8, model=begun_with("first")))
    status = wait_until(
        lambda: (found := cluster.status(home, "second")).get("reason") == "InitialModelPending" and found,
        "waiting for the first job",
    )
    assert "there is no job first" in status["message"]
    assert cluster.pods(home, "second") == []

    cluster.submit(home, a_job("first", rounds=2))
    cluster.until_phase(home, "first", "Complete")
    second = cluster.until_phase(home, "second", "Complete")

    first = cluster.job(home, "first")
    assert second["origin"] == {
        "job": "first",
        "uid": first["metadata"]["uid"],
        "round": 2,
        "digest": first["status"]["model"]["digest"],
    }
    initial = second["recentRounds"][0]
    assert initial["number"] == 0
    assert second["recentRounds"][1]["number"] == 1


def test_a_released_job_serves_its_model_again_to_another_job_and_to_servers(cluster, home):
    cluster.submit(home, a_job("first", rounds=1))
    cluster.until_phase(home, "first", "Complete")
    cluster.change(home, "first", suspend=True)
    wait_until(lambda: not cluster.pods(home, "first"), "the end of all pods")

    cluster.submit(home, a_job("second", rounds=1, model=begun_with("first")))
    cluster.until_phase(home, "second", "Complete")

    cluster.submit(home, a_job("third", rounds=1))
    cluster.until_phase(home, "third", "Complete")
    cluster.change(home, "third", suspend=True)
    wait_until(lambda: not cluster.pods(home, "third"), "the end of all pods")
    cluster.change(home, "third", serve={"replicas": 1})
    wait_until(lambda: cluster.condition(home, "third", "AggregatorReady").get("status") == "True", "its aggregator")


def test_valid_and_invalid_warm_start_sources(cluster, home):
    wanted = {
        "again": begun_with("first"),
        "best": begun_with("first", "Best"),
        "gone": begun_with("first", "Round", round=9),
        "other": {**begun_with("first"), "name": "softmax"},
    }
    cluster.submit(home, a_job("first", rounds=1))
    cluster.until_phase(home, "first", "Complete")
    volume = f"first-{cluster.job(home, 'first')['metadata']['uid'][:8]}-aggregator-0"
    claim = {"name": volume, "path": "checkpoints/round-000001.safetensors"}
    wanted["claim"] = {"name": "linear", "initFrom": {"claim": claim}}
    for name, model in wanted.items():
        rest = (
            {"data": {"name": "digits", "maxTrainSamples": 100, "partition": {"scheme": "IID"}}}
            if name == "other"
            else {}
        )
        cluster.submit(home, a_job(name, rounds=1, clients=1, model=model, **rest))

    cluster.until_phase(home, "again", "Complete")
    cluster.until_phase(home, "best", "Complete")
    cluster.until_phase(home, "claim", "Complete")
    statuses = {name: cluster.until_phase(home, name, "Failed") for name in ("gone", "other")}

    assert {name: status["reason"] for name, status in statuses.items()} == {
        "gone": "InitialModelLost",
        "other": "ArchitectureMismatch",
    }
    assert "does not keep the checkpoint of round 9" in statuses["gone"]["message"]
    assert "does not fit the model" in statuses["other"]["message"]
    # No pod of the job that begins with the other's model has credentials of the other job.
    uid = cluster.job(home, "again")["metadata"]["uid"]
    (aggregator,) = cluster.pods(home, "again", "aggregator")
    references = [
        item for item in aggregator["spec"]["containers"][0]["env"] if "secretKeyRef" in item.get("valueFrom", {})
    ]
    assert references
    assert all(item["valueFrom"]["secretKeyRef"]["name"].startswith(f"again-{uid[:8]}-") for item in references)


def test_a_job_can_warm_start_from_a_round_of_a_running_job(cluster, home, folder):
    hold(folder, 2)
    cluster.submit(home, a_steered_job("first", folder))
    cluster.until_committed(home, "first", 1)
    model = {**begun_with("first", "Round", round=1), "name": "own"}
    cluster.submit(home, a_steered_job("second", folder, rounds=1, model=model))
    status = cluster.until_phase(home, "second", "Complete")
    assert status["origin"]["digest"] == cluster.status(home, "first")["model"]["digest"]
    release(folder, 2)
