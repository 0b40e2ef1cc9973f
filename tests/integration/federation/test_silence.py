"""The pulses of sites pass the hub, and a job leaves a frozen site out if the others' policies allow it."""

import os
from contextlib import suppress

import psutil
import pytest
import yaml

from fedjob_agent._state.folder import AgentFolder
from tests.integration.federation.jobs import training
from tests.integration.steering import running_first
from tests.support.federations import SITES, Consortium, confirm
from tests.support.silence import HOLD_INTERPRETER, SHORT_SILENCE, is_pulse

pytestmark = pytest.mark.slow


def allow_changing_roster(file):
    policy = yaml.safe_load(file.read_text())
    policy["require"]["secureAggregation"]["allow"] = ["ChangingRoster"]
    draft = file.with_suffix(".new")
    draft.write_text(yaml.safe_dump(policy))
    draft.replace(file)


def has_published(heart, name):
    return "ChangingRoster" in heart.hub.catalogue().sites[name].model_dump_json()


def test_a_stopped_site_is_left_out_and_a_busy_one_stays_connected(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", running_first(tmp_path, SHORT_SILENCE + HOLD_INTERPRETER)["PYTHONPATH"])
    os.mkfifo(tmp_path / "interpreter-0")
    policy = {"minReports": 3, "onSilence": "LeaveOut"}
    with Consortium(tmp_path) as heart:
        heart.join(SITES)
        for agent in heart.agents.values():
            allow_changing_roster(AgentFolder(agent.state).policy_file)
        confirm({name: heart.agents[name] for name in SITES})
        for name, agent in heart.agents.items():
            agent.wait_until(lambda name=name: has_published(heart, name), "its new policy at the hub")
        run = heart.run(training("frozen", rounds=1, members=SITES, minClients=3, roundPolicy=policy))
        run.wait_until((tmp_path / "interpreter-0.held").exists, "a trainer that holds the interpreter", 300)
        (member,) = [child.parent() for child in heart.agents[SITES[2]].children() if is_pulse(child)]
        member.suspend()
        try:
            (entry,) = run.wait_until(lambda: run.folder.status().clients.silent, "a silent site")
            assert run.folder.status().clients.lost_indices == (2,)
            (tmp_path / "interpreter-0").write_text("x")
            heart.complete(run)
        finally:
            with suppress(psutil.NoSuchProcess):  # its agent ends it with the job
                member.resume()

    assert entry.message.startswith(f"{SITES[2]} has been silent")
    assert entry.left_out
    assert [item.client for item in run.folder.rounds()[1].contributors] == [0, 1, 3]
