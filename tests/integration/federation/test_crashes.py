"""Hub, agent, aggregator and operator are killed at each stage of a job, which needs no new approval."""

import signal
from itertools import count

import pytest

from tests.integration.federation.jobs import training
from tests.support.federations import Consortium, at_each, confirm
from tests.support.runs import assert_gone

pytestmark = pytest.mark.slow

ROUNDS = 12


@pytest.fixture(scope="module")
def heart(tmp_path_factory):
    with Consortium(tmp_path_factory.mktemp("heart")) as consortium:
        consortium.join(["north", "south", "east"], approval="Ask")
        confirm(consortium.agents)
        yield consortium


def asked(heart, name):
    return {*heart.verdicts(name).values()} == {"AwaitingApproval"}


@pytest.fixture(scope="module")
def undisturbed(heart):
    run = heart.run(training("calm", rounds=ROUNDS))
    run.wait_until(lambda: asked(heart, "calm"), "the sites' answers")
    at_each(heart.agents.values(), "approve", "calm")
    return heart.complete(run)


@pytest.mark.parametrize("victim", ["hub", "agent", "aggregator", "operator"])
def test_kills_change_neither_digest_nor_approvals(heart, undisturbed, victim):
    document, (north, *others) = training(victim, rounds=ROUNDS), heart.agents.values()
    run, kills = heart.run(document), count()

    def kill():
        nonlocal run
        if daemon := {"hub": heart.server, "agent": north}.get(victim):
            for child in daemon.children() if victim == "hub" else ():
                child.kill()
            daemon.kill()
            daemon.start()
        elif victim == "operator" and run.is_alive:
            children = run.children()
            run.process.kill()
            run.finish()
            assert_gone(children)
            run = heart.run(document, "--resume")
        elif aggregator := run.programs().get("aggregator"):
            aggregator.kill()
        else:
            return
        next(kills)

    def has_sent(task):
        return any((line["job"], line["task"]) == (victim, task) for line in north.audit())

    run.wait_until(lambda: asked(heart, victim), "the sites' answers")
    kill()
    north.command("approve", victim)
    kill()
    at_each(others, "approve", victim)
    for task in ("join", "survey", "train", "evaluate"):
        run.wait_until(lambda task=task: has_sent(task), f"north's {task}")
        kill()
    for number in (ROUNDS // 2, ROUNDS):
        run.wait_until(lambda number=number: run.folder.committed() >= number, f"round {number}")
        kill()

    assert heart.complete(run) == undisturbed
    assert next(kills) >= 4
    assert all((agent.results(victim) / "report.html").exists() for agent in heart.agents.values())


def test_more_rounds_need_a_new_approval(heart):
    north = heart.agents["north"]
    run = heart.run(training("longer", rounds=100_000))
    run.wait_until(lambda: asked(heart, "longer"), "the sites' answers")
    assert not [line for line in north.audit() if line["job"] == "longer" and line["task"] != "decision"]
    at_each(heart.agents.values(), "approve", "longer")
    run.wait_until(lambda: run.folder.committed() > 0, "a round")
    run.signal(signal.SIGINT)
    run.finish()

    run = heart.run(training("longer", rounds=200_000), "--resume")
    run.wait_until(lambda: asked(heart, "longer"), "the sites' new answers")
    north.command("reject", "longer", "--reason", "too long \x1b[2J[/bold]")

    assert run.finish() != 0
    assert "too long" in run.output
    assert "too long" in heart.command("federation", "show", "heart").stdout
    assert "north" in run.folder.status().message
    assert "\x1b[2J" not in run.output
