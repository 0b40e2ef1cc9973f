"""A job with training pods outlasts killed programs and a cut link with the same model, and leaves nothing behind."""

import time
from contextlib import AsyncExitStack, closing

import pytest

from fedjob_protocol._federation.admin_api import LEASE_SECONDS
from fedjob_protocol._messages.pulse import SILENT_SECONDS
from tests.integration.federation.pods.jobs import KINDS, PODS, Gate, federation, job, member_of, outcome
from tests.support.background import Background
from tests.support.cutting_proxy import cutting_proxy
from tests.support.runs import assert_gone
from tests.support.tcp_ports import free_port

pytestmark = pytest.mark.slow


def kill(agent, victim):
    if victim == "member":
        member_of(agent).kill()
    else:
        agent.kill()
        agent.start()


@pytest.mark.matrix
@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("victim", ["agent", "member"])
def test_a_killed_site_repeats_its_steps_in_new_pods(heart, in_processes, victim, kind):
    steps = ("training-1", "training-2", "evaluation-2")
    gates = [Gate(heart, "north", step) for step in steps]
    with gates[0], gates[1], gates[2]:
        run = heart.approved(job(kind, f"{victim}-{kind}"))
        for gate in gates:
            trainer = gate.reached()
            kill(heart.agents["north"], victim)
            assert_gone([trainer])
            gate.open()

    assert outcome(heart, run) == in_processes[kind]
    heart.assert_nothing_is_left()
    assert heart.clusters["north"].most_gpus == 1


@pytest.mark.parametrize("victim", ["agent", "member"])
def test_a_killed_site_keeps_only_one_job_in_its_queue(heart, in_processes, victim, monkeypatch):
    cluster = heart.clusters["north"]
    monkeypatch.setattr(cluster, "admits", False)
    run = heart.approved(job("class", f"queued-{victim}"))
    (first,) = run.wait_until(cluster.jobs, "a queued Job")

    kill(heart.agents["north"], victim)
    run.wait_until(lambda: {*cluster.jobs()} - {first}, "another Job")
    assert first not in cluster.jobs()
    cluster.admits = True

    assert outcome(heart, run) == in_processes["class"]
    heart.assert_nothing_is_left()


def test_an_agent_deletes_the_queued_pod_of_a_job_that_has_ended_in_its_absence(heart, monkeypatch):
    north, cluster = heart.agents["north"], heart.clusters["north"]
    monkeypatch.setattr(cluster, "admits", False)
    run = heart.approved(job("script", "orphan"))
    run.wait_until(cluster.jobs, "a queued Job")
    member = member_of(north)
    north.suspend()  # it would start another member
    member.kill()
    north.kill()
    heart.command("stop", "runs/orphan")
    heart.command("delete", "runs/orphan", "--yes")
    assert cluster.jobs()

    north.start()
    heart.assert_nothing_is_left()


def test_a_stopped_job_leaves_the_queue_and_resumes_with_its_state(heart, in_processes, monkeypatch):
    cluster = heart.clusters["north"]
    document = job("script", "stopped")
    with Gate(heart, "north", "training-2") as gate:
        run = heart.approved(document)
        gate.reached()
        (first,) = cluster.jobs()
        monkeypatch.setattr(cluster, "admits", False)
        cluster.evict_pod()
        run.wait_until(lambda: {*cluster.jobs()} - {first}, "a queued Job")

    heart.command("stop", "runs/stopped")
    heart.assert_nothing_is_left()
    cluster.admits = True

    assert outcome(heart, heart.run(document, "--resume")) == in_processes["script"]
    heart.assert_nothing_is_left()


def test_a_killed_hub_changes_nothing(heart, in_processes):
    with Gate(heart, "north", "training-2") as gate:
        run = heart.approved(job("script", "hub"))
        gate.reached()
        for child in heart.server.children():
            child.kill()
        heart.server.kill()
    heart.server.start()

    assert outcome(heart, run) == in_processes["script"]
    heart.assert_nothing_is_left()


def test_a_link_that_is_cut_for_minutes_changes_nothing(tmp_path, in_processes):
    port = free_port()
    proxy = AsyncExitStack()
    with closing(Background()) as background:
        link = background.run(proxy.enter_async_context(cutting_proxy(f"https://127.0.0.1:{port}")))
        try:
            with federation(tmp_path, PODS, "--port", port, url=link.url.replace("http", "https")) as heart:
                with Gate(heart, "north", "training-2") as gate:
                    run = heart.approved(job("script", "cut"))
                    gate.reached()
                    link.is_down = True
                time.sleep(max(LEASE_SECONDS, SILENT_SECONDS) + 30)
                assert run.folder.committed() == 1
                link.is_down = False

                assert outcome(heart, run) == in_processes["script"]
                heart.assert_nothing_is_left()
        finally:
            background.run(proxy.aclose())
