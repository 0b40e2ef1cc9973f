"""The pulses of sites pass the hub, and a job waits for a frozen site that the others' policies need."""

import os

import pytest

from tests.integration.federation.jobs import training
from tests.integration.steering import running_first
from tests.support.federations import SITES, Consortium, confirm
from tests.support.silence import HOLD_INTERPRETER, SHORT_SILENCE, is_pulse

pytestmark = pytest.mark.slow


def test_a_stopped_site_is_named_and_awaited_and_a_busy_one_stays_connected(tmp_path, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", running_first(tmp_path, SHORT_SILENCE + HOLD_INTERPRETER)["PYTHONPATH"])
    os.mkfifo(tmp_path / "interpreter-0")
    policy = {"minReports": 3, "onSilence": "LeaveOut"}
    with Consortium(tmp_path) as heart:
        heart.join(SITES)
        confirm({name: heart.agents[name] for name in SITES})
        run = heart.run(training("frozen", rounds=1, members=SITES, minClients=3, roundPolicy=policy))
        run.wait_until((tmp_path / "interpreter-0.held").exists, "a trainer that holds the interpreter", 300)
        (member,) = [child.parent() for child in heart.agents[SITES[2]].children() if is_pulse(child)]
        member.suspend()
        try:
            (entry,) = run.wait_until(lambda: run.folder.status().clients.silent, "a silent site")
            assert run.folder.status().clients.lost_indices == (2,)
        finally:
            member.resume()
            (tmp_path / "interpreter-0").write_text("x")
        heart.complete(run)

    assert entry.message.startswith(f"{SITES[2]} has been silent")
    assert f"cannot be left out: the policy of {SITES[0]} needs 4 of the sites" in entry.message
    assert len(run.folder.rounds()[1].contributors) == 4
