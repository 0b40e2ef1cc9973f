"""Sites come, change their keys and go, and nobody edits a file or starts a program again."""

import pytest

from tests.integration.federation.jobs import training, waiting_message
from tests.support.federations import Agent, confirm
from tests.support.outside import hand_started
from tests.support.waiting import WAIT_SECONDS

pytestmark = pytest.mark.slow


def test_a_federation_grows_from_two_sites_to_four_and_loses_one(heart):
    agents = heart.agents
    heart.join(["north", "south"])
    north = agents["north"]
    policy = (north.state / "site.yaml").read_bytes()
    pair = north.code(agents)
    assert north.command("confirm", pair, check=False).returncode != 0
    north.command("confirm", pair, "--without-secure-aggregation")
    run = heart.run(training("pair", secure=False))
    run.wait_until(lambda: "south" in (text := waiting_message(run)) and "north" not in text, "the wait for south")
    agents["south"].command("confirm", pair, "--without-secure-aggregation")
    heart.complete(run)

    heart.join(["east", "west"])
    assert north.command("confirm", pair, check=False).returncode != 0
    run = heart.run(training("four"))
    run.wait_until(lambda: {*heart.verdicts("four").values()} == {"AwaitingKeys"}, "the wait for the keys")
    assert "difference" in north.command("confirm", north.code(agents)).stdout
    before = confirm(agents)
    digest = heart.complete(run)
    for document, rule in (
        (training("plain", secure=False, members=["north", "south"]), "secure"),
        (training("subset", members=["north", "south", "east"]), "ChangingRoster"),
    ):
        refused = heart.run(document)
        assert refused.finish() != 0
        assert rule in refused.output

    north.command("rotate")
    heart.command("federation", "rotate", "heart")
    assert north.code(agents) != before
    assert heart.complete(heart.run(training("rotated"))) == digest

    agents.pop("west").command("leave", "--yes")
    confirm(agents)
    assert heart.complete(heart.run(training("three"))) != digest
    assert (north.state / "site.yaml").read_bytes() == policy


def test_a_removed_site_stays_out_after_restarts_and_fails_only_the_job_that_needs_it(heart):
    heart.join(["north", "south", "east"], "--without-secure-aggregation")
    east, lenient = heart.agents["east"], {"minClients": 2, "roundPolicy": {"minReports": 2}}
    needs = heart.run(training("needs", rounds=100_000, secure=False))
    spares = heart.run(training("spares", rounds=100_000, secure=False, **lenient))
    needs.wait_until(lambda: min(needs.folder.committed(), spares.folder.committed()) > 0, "a round of both")
    spares.wait_until(lambda: 2 in spares.folder.status().recent_rounds[-1].contributors, "a round with east")
    east.suspend()  # so its members go on, as those of a site that ignores its removal

    heart.command("federation", "remove", "heart", "east")
    last = spares.folder.committed() + 2
    assert needs.finish() != 0
    assert "east" in needs.folder.status().message
    heart.server.kill()
    spares.programs()["aggregator"].kill()
    heart.server.start()
    then = max(last, spares.folder.committed())
    spares.wait_until(lambda: spares.folder.committed() > then + 10, "further rounds")

    assert {each.client for record in spares.folder.rounds()[last + 1 :] for each in record.contributors} == {0, 1}


def test_an_invitation_admits_one_key_and_a_plain_client_is_told_to_join(heart, tmp_path):
    heart.join(["north"])
    (before,) = heart.hub.view().sites
    with Agent(tmp_path / "thief", heart.home / "north.invitation", heart.agents["north"].file) as thief:
        assert thief.process.wait(WAIT_SECONDS) != 0
        assert "invitation" in thief.log().splitlines()[-1]
    assert [site.key for site in heart.hub.view().sites] == [before.key]

    (authority := tmp_path / "hub.pem").write_text(heart.hub.view().authority)
    with hand_started(tmp_path, heart.url, 1, "--server-ca", str(authority), no_proxy="*") as (old,):
        old.wait_for_log("fedjob-client join")
