"""Real members under their mandates take every honest job, and stop when a person says so."""

import json

import psutil
import pytest

from fedjob_agent._approval.review import Review
from fedjob_agent._state.folder import AgentFolder
from fedjob_protocol._registry.builtin import TRAITS
from tests.support import own_algorithm
from tests.support.federations import Consortium
from tests.support.own_code import write_files
from tests.support.runs import manifest
from tests.support.silence import is_pulse

pytestmark = pytest.mark.slow

AT_SITES = [name for name, traits in TRAITS.items() if traits.has_site_code]
"""To a site, all other strategies are the same."""
SETTINGS = {
    "Newton": {"rounds": 25},
    "Study": {
        "rounds": 60,
        "model": {"name": "none"},
        "data": {"name": "patients"},
        "strategy": {"name": "Study", "parameters": {"formula": "ill ~ .", "by": "sex"}},
        "evaluation": {"modes": []},
    },
    "FedProx": {
        "data": {"name": "patients", "parameters": {"label": "ill", "ignore": ["Age"], "classWeights": "Balanced"}},
        "strategy": {"name": "FedProx", "parameters": {"mu": 1}},
        "training": {"learningRate": 2 / 3, "batchSize": 8, "learningRateSchedule": {"name": "Cosine"}},
    },
}


def job(name, **spec):
    usual = {"rounds": 2, "model": {"name": "logistic"}, "data": {"name": "patients", "parameters": {"label": "ill"}}}
    usual |= {"evaluation": {"modes": ["Clients"]}, "seed": 7}
    return manifest(name, clientGroups=[{"name": "sites", "external": {"federation": "heart"}}], **usual | spec)


@pytest.fixture(scope="module")
def heart(tmp_path_factory):
    with Consortium(tmp_path_factory.mktemp("heart")) as consortium:
        algorithms = f"algorithms={json.dumps(['FedAvg', *AT_SITES])}"
        consortium.join(["north"], "--without-secure-aggregation", "--code", "Ask", "--set", algorithms)
        yield consortium


def completes(heart, run):
    north = heart.agents["north"]
    earlier = len(north.audit())

    def refusals():
        return [line["refused"] for line in north.audit()[earlier:] if "refused" in line]

    north.wait_until(lambda: refusals() or not run.is_alive, "the end of the job")
    assert not refusals()
    heart.complete(run)


@pytest.mark.parametrize("name", ["FedProx", *(name for name in AT_SITES if name != "Boosting")])
def test_no_task_of_a_built_in_algorithm_is_refused(heart, name):
    completes(heart, heart.run(job(name.lower(), **{"strategy": {"name": name}} | SETTINGS.get(name, {}))))


def test_no_task_of_boosted_trees_is_refused(tmp_path):
    """Trees need a wider policy than the other algorithms are tested with."""
    policy = ("--set", "trainers=[builtin:trees]", "--set", "statistics.allowSmallGroups=true")
    with Consortium(tmp_path) as consortium:
        consortium.join(["north"], "--without-secure-aggregation", *policy)
        completes(consortium, consortium.run(job("trees", model={"name": "trees"}, strategy={"name": "Boosting"})))


def test_an_approved_algorithm_runs_and_its_model_can_be_continued(heart):
    north = heart.agents["north"]
    write_files(heart.home, {"tally.py": own_algorithm.SOURCE, "tally_units.py": "UNIT = 0.001"})
    run = heart.run(job("tally", strategy={"name": own_algorithm.NAME}))
    north.wait_until(lambda: [*north.state.glob("_federation/jobs/*/code.tar.gz")], "the code")
    assert "tally_units.py" in north.command("approve", "tally").stdout
    completes(heart, run)
    model = {"name": "logistic", "initFrom": {"file": str(north.results("tally") / "model.safetensors")}}
    completes(heart, heart.run(job("again", model=model)))


def test_a_member_has_no_port_and_stops_at_a_rejection(heart):
    north, run = heart.agents["north"], heart.run(job("long", rounds=100_000))
    north.wait_until(lambda: any((at["job"], at["task"]) == ("long", "train") for at in north.audit()), "a training")
    (member,) = [child for child in north.children() if not is_pulse(child)]
    assert psutil.CONN_LISTEN not in {each.status for each in member.net_connections()}
    Review(AgentFolder(north.state)).reject("long", "consent was withdrawn")
    north.wait_until(lambda: not north.children(), "the end of the member")
    assert run.finish() != 0
    assert "consent was withdrawn" in run.output
