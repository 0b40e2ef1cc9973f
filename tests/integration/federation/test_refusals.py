"""A site that refuses a job for its rows frees the other sites, and the job goes on when it relents."""

import pytest

from fedjob._page.federation import page_of
from fedjob_workloads._tables.strict.history import FILE as HISTORY_FILE
from tests.integration.federation.jobs import training, waiting_message
from tests.support.federations import confirm

pytestmark = pytest.mark.slow


def test_a_refusal_shows_everywhere_and_holds_nothing(heart):
    heart.join(["north", "south", "east"], "--set", "limits.jobs=1")
    confirm(heart.agents)
    north = heart.agents["north"]
    north.command("set", "statistics.minRows=500")
    run = heart.run(training("risk", rounds=25, strategy={"name": "Newton"}))

    refusal = "north: refused (statistics.minRows"
    run.wait_until(lambda: refusal in waiting_message(run) and refusal in run.output, "the refusal")
    assert run.folder.status().federation.sites[0].verdict == "Refused"
    assert refusal in heart.command("federation", "show", "heart").stdout
    assert "2 of 3" in page_of(heart.hub.view(), heart.hub.catalogue())
    assert "Refused" in north.command("jobs").stdout
    assert not any(site.is_admitted for site in heart.hub.view().jobs[0].sites)
    for agent in heart.agents.values():
        agent.wait_until(lambda agent=agent: not agent.children(), "the end of the member")
        assert not (agent.state / HISTORY_FILE).exists()

    north.command("set", "statistics.minRows=20")
    heart.complete(run)
    assert all((agent.state / HISTORY_FILE).exists() for agent in heart.agents.values())
    north.results("risk")
    assert "Approved" in north.command("jobs").stdout
