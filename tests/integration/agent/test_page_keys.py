"""The steward's page asks for the same consent as `confirm`."""

from fedjob_agent._page.running import page_url, serving_steward
from tests.unit.agent.page.test_server import get, post


def test_two_sites_do_without_secure_aggregation_only_after_a_tick(hub):
    north, south = hub.joined("north", "south")
    code = south.keys()["code"]
    form = {"action": "confirm", "code": code, "version": code}
    with serving_steward(north.folder):
        page = f"{page_url(north.folder)}keys"
        assert "cannot hide fewer than 3 sites" in get(page).text
        assert "tick its box" in post(page, **form).text
        assert not north.keys()["confirmed"]
        assert "This list is confirmed" in post(page, **form, understood="on").text
    assert north.folder.trust().without_secure_sums
