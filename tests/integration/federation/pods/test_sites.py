"""Sites with other settings: a pod for each turn, no waiver of isolation, and a move to pods."""

import json

import pytest

from tests.integration.federation.jobs import training
from tests.integration.federation.pods.jobs import (
    KINDS,
    PODS,
    PROCESSES,
    Gate,
    federation,
    job,
    outcome,
    wait_for_reason,
)

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("kind", KINDS)
def test_a_site_frees_its_gpu_between_its_turns(tmp_path, in_processes, kind):
    with federation(tmp_path, PODS | {"north": {"idleSeconds": 0}}) as heart:
        north, south = heart.clusters["north"], heart.clusters["south"]
        gates = [Gate(heart, "east", f"training-{number}") for number in (1, 2, 3)]
        run = heart.approved(job(kind, "turns"))
        for number, gate in enumerate(gates, 1):
            gate.reached()
            run.wait_until(lambda number=number: has_trained(north, number), "north's training")
            run.wait_until(lambda: not north.leftovers(), "the end of north's pod")
            assert (north.requested_gpus(), south.requested_gpus()) == (0, 1)
            gate.open()

        assert outcome(heart, run) == in_processes[kind]
        assert len(north.trainers()) > len(gates)
        assert len(south.trainers()) == 1
        heart.assert_nothing_is_left()


def has_trained(cluster, number):
    return any(f"round {number}: trained on" in pod.log("trainer") for pod in cluster.trainers())


def approve_again(heart, run, name):
    wait_for_reason(run, "north", "less isolation than at its approval")
    heart.agents["north"].command("show", name)
    heart.agents["north"].command("approve", name)


def test_a_site_whose_pods_have_a_network_starts_no_code_until_it_waives_isolation(tmp_path, in_processes):
    with federation(tmp_path, PODS | {"north": {"waivesIsolation": False}}) as heart:
        cluster = heart.clusters["north"]
        run = heart.approved(job("script", "open"))

        wait_for_reason(run, "north: refused (pods: the site's cluster does not cut training pods off from the network")
        run.wait_until(lambda: not cluster.leftovers(), "the end of north's pod")
        assert "still reaches the listener" in heart.agents["north"].log()
        assert {container for _, container, _ in cluster.started} == {"listener", "probe"}
        assert "north" not in (tmp_path / "imports").read_text()

        heart.restart("north", {"waivesIsolation": True})
        approve_again(heart, run, "open")
        assert outcome(heart, run) == in_processes["script"]
        heart.assert_nothing_is_left()


@pytest.mark.parametrize("kind", KINDS)
def test_a_site_moves_to_pods_in_the_middle_of_a_job(tmp_path, in_processes, kind):
    with federation(tmp_path, PROCESSES) as heart:
        north = heart.agents["north"]
        key = (north.state / "party.key").read_bytes()
        with Gate(heart, "north", "training-2") as gate:
            run = heart.approved(job(kind, "moving"))
            gate.reached()
            audit = north.audit()
            heart.restart("north", {})

        assert outcome(heart, run) == in_processes[kind]
        assert len(heart.clusters["north"].trainers()) == 1
        assert (north.state / "party.key").read_bytes() == key
        assert north.audit()[: len(audit)] == audit
        heart.assert_nothing_is_left()


def test_a_site_that_moves_back_to_processes_loads_no_state_that_a_pod_has_written(tmp_path):
    with federation(tmp_path, PODS) as heart:
        with Gate(heart, "north", "training-2") as gate:
            run = heart.approved(job("class", "returning"))
            gate.reached()
            heart.restart("north", None)

        approve_again(heart, run, "returning")
        assert run.finish() == 1, run.output
        assert run.folder.status().reason == "StateLost"
        assert "north lacks the state that its last training has left" in run.output
        heart.assert_nothing_is_left()


def test_a_site_that_has_moved_to_pods_keeps_its_history_of_rows(tmp_path):
    with federation(tmp_path, PROCESSES) as heart:
        north = heart.agents["north"]
        digest = heart.complete(heart.run(training("before")))
        heart.restart("north", {})
        assert heart.complete(heart.run(training("after"))) == digest
        assert heart.clusters["north"].trainers()

        north.file.write_text("".join(north.file.read_text().splitlines(keepends=True)[:-1]))
        run = heart.run(training("one-row-fewer"))
        wait_for_reason(run, "north", "allowSimilarRows")
        heart.command("stop", "runs/one-row-fewer", check=False)
        heart.assert_nothing_is_left()


def test_a_site_keeps_the_same_comparison_with_training_alone_in_pods(tmp_path):
    with federation(tmp_path, PROCESSES) as heart:
        comparisons = []
        for name, settings in (("process", None), ("pod", {"idleSeconds": 0})):
            heart.restart("north", settings)
            heart.complete(heart.run(training(name, training={"learningRate": 0.05, "localBaseline": True})))
            found = json.loads(heart.agents["north"].command("compare", name, "-o", "json").stdout)
            comparisons.append({key: found[key] for key in ("digest", "roundsAlone", "metrics", "roc", "history")})

        assert heart.clusters["north"].trainers()
        assert comparisons[0] == comparisons[1]
        assert comparisons[0]["roundsAlone"] == 3
