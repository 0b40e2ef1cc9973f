"""`fedjob server` obeys only its owner: through its page in a browser, and through commands."""

import pytest

from tests.integration.members.test_server import serving
from tests.support.browser import browser_tab
from tests.support.outside import hand_started
from tests.support.runs import fedjob
from tests.support.waiting import wait_until

DOOR = {"FEDJOB_REGISTRATION_TOKEN": "door"}


def enter(page, token):
    page.get_by_label("Owner's token").fill(token)
    page.get_by_role("button", name="Open").click()


def assert_form_outlives_an_error(page):
    page.get_by_role("link", name="Start with other settings").click()
    page.get_by_label("rounds").fill("9000")
    page.get_by_label("epochs").fill('"><b>')
    page.get_by_role("button", name="Start training").click()
    page.get_by_text("the settings are").wait_for()
    assert [page.get_by_label(name).input_value() for name in ("rounds", "epochs")] == ["9000", '"><b>']


@pytest.mark.slow
def test_the_page_asks_for_the_owners_token_and_then_starts_and_stops(tmp_path):
    with (
        browser_tab() as tab,
        serving(tmp_path / "served", **DOOR) as server,
        hand_started(tmp_path, server.url, 1, **DOOR) as (client,),
    ):
        token, page = (server.folder / "owner-token").read_text(), tab.page
        assert "served/owner-token" in server.output()
        assert token.strip() not in server.output()
        client.wait_for_log("as client 0")
        assert "Status" not in tab.open(server.url)
        enter(page, "door")
        page.get_by_text("This is not the owner's token").wait_for()
        enter(page, token.strip())
        page.get_by_role("cell", name="connected").wait_for()
        assert_form_outlives_an_error(page)
        page.get_by_label("epochs").fill("1")
        page.get_by_role("button", name="Start training").click()
        page.get_by_role("heading", name="Rounds").wait_for()
        page.get_by_role("cell", name="1/1").first.wait_for()  # the page has renewed itself
        assert server.call("POST", "/training/stop", b"", Fedjob_Token="door")[0] == 401
        page.get_by_role("button", name="Stop training").click()
        page.get_by_role("button", name="Start training").wait_for()
        assert server.wait_for_session(1).state == "Failed: stopped by a request"
        assert page.context.cookies() == []


@pytest.mark.slow
def test_the_page_of_a_server_without_a_token_keeps_its_form_too(tmp_path):
    with browser_tab() as tab, serving(tmp_path / "served") as server:
        assert "Status: IDLE" in tab.open(server.url)
        assert_form_outlives_an_error(tab.page)


@pytest.mark.slow
def test_the_server_starts_by_itself_and_stop_needs_only_the_folder(tmp_path):
    options = ("--start-when-ready", "--join-wait-seconds", "0", "--rounds", "9000")
    with serving(tmp_path / "served", *options, **DOOR) as server, hand_started(tmp_path, server.url, 1, **DOOR):
        wait_until(lambda: server.session(1).committed() >= 1, server.output)
        stopped = fedjob("stop", server.session(1).path, cwd=tmp_path)
        assert stopped.returncode == 0, stopped.stderr
        assert server.wait_for_session(1).state == "Failed: stopped by a request"
