"""Sites with pods give the same models as sites with processes, and keep the job's code from their secrets."""

import json

import pytest

from fedjob_protocol._federation.routes import PASS_VARIABLE
from tests.integration.federation.pods.jobs import (
    IMAGE,
    KINDS,
    PODS,
    Gate,
    federation,
    job,
    member_of,
    outcome,
    wait_for_reason,
)
from tests.support.runs import assert_gone


@pytest.mark.cold
def test_pods_give_the_model_of_processes_and_no_secret_to_the_code(tmp_path, in_processes):
    with federation(tmp_path, PODS) as heart:
        for kind in KINDS:
            check_model_and_secrets(heart, in_processes, kind)


def check_model_and_secrets(heart, in_processes, kind):
    north, cluster = heart.agents["north"], heart.clusters["north"]
    pods_before = len(cluster.trainers())
    with Gate(heart, "north", "training-2") as in_pod, Gate(heart, "east", "training-2") as in_process:
        run = heart.approved(job(kind, kind))
        in_pod.reached()
        in_process.reached()
        passes = {name: member_of(agent).environ()[PASS_VARIABLE] for name, agent in heart.agents.items()}
        assert cluster.requested_gpus() == 1

    assert outcome(heart, run) == in_processes[kind]
    heart.assert_nothing_is_left()
    assert len(cluster.trainers()) == pods_before + 1
    assert {*(heart.folder / "imports").read_text().split()} == {"elsewhere", "east"}

    assert passes["east"].encode() in in_process.found()  # so the search can find a secret
    key = (north.state / "party.key").read_text().strip()
    invitation = json.loads((heart.home / "north.invitation").read_bytes())["secret"]
    given = in_pod.found() + json.dumps(cluster.received).encode()
    assert b"def gate(" in given
    for secret in (key, passes["north"], invitation, cluster.token, str(north.state)):
        assert secret.encode() not in given


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["script", pytest.param("class", marks=pytest.mark.slow)])
def test_a_pod_that_is_killed_in_a_training_is_replaced(heart, in_processes, kind):
    cluster = heart.clusters["north"]
    with Gate(heart, "north", "training-2") as gate:
        run = heart.approved(job(kind, f"killed-{kind}"))
        first = gate.reached()
        cluster.kill_pod()
        gate.reached()
        assert_gone([first])

    assert outcome(heart, run) == in_processes[kind]
    assert {record.attempt for record in run.folder.rounds()} == {1}
    heart.assert_nothing_is_left()
    assert cluster.most_gpus == 1


@pytest.mark.slow
def test_a_job_that_is_deleted_leaves_no_queued_pod(heart, monkeypatch):
    cluster = heart.clusters["north"]
    monkeypatch.setattr(cluster, "admits", False)
    run = heart.approved(job("script", "deleted"))
    wait_for_reason(run, "north", "queue")
    assert cluster.jobs()

    heart.command("stop", "runs/deleted")
    heart.command("delete", "runs/deleted", "--yes")
    heart.assert_nothing_is_left()


def test_sites_refuse_an_image_that_they_cannot_or_may_not_run(heart):
    created = [len(cluster.received) for cluster in heart.clusters.values()]
    run = heart.run(job("script", "image", group={"image": IMAGE}))

    assert run.finish() != 0
    assert "east: refused (image: the site starts no training pods, so it cannot run an image; " in run.output
    assert "north, south: refused (image: the site does not allow the job's image; " in run.output
    assert [len(cluster.received) for cluster in heart.clusters.values()] == created
