"""One site's steward takes part in a project with nothing but a browser."""

import json
from urllib.parse import urlsplit

import pytest

from fedjob import WaitTimeoutError
from tests.support.browser import browser_tab
from tests.support.federations import MARKER, SITES, at_each
from tests.support.projects import ProjectTeam
from tests.support.web_site import web_site

pytestmark = pytest.mark.slow
FORMULA = "ill ~ age + sex"


@pytest.fixture
def team(heart, tmp_path):
    heart.join(SITES[:3], approval="Ask")
    team = ProjectTeam(tmp_path, heart.home, heart.command)
    team.agents = heart.agents
    team.log_in("analyst")
    team.propose(reference="ethics vote 2026-114")
    yield team
    print(heart.logs())


def test_a_steward_needs_only_the_page(team):
    north, *others = team.agents.values()
    url = north.command("page").stdout.strip()
    project = team.project()
    with browser_tab() as tab, web_site() as webhook:
        webhook.answering.clear()  # a webhook that hangs holds up nothing
        (north.state / "notify.txt").write_text(f"json://{webhook.address}?rto=600")
        north.wait_until(lambda: webhook.requests, "the notification")
        assert "Risk factors of coronary disease" in tab.open(url)
        confirm_keys(tab, others)

        tab.follow("Overview")
        assert "What leaves this site" in tab.follow("is proposed for analyst")
        assert "You have approved" in tab.press("Approve the project")
        at_each(others, "approve", "heart-risk")
        team.until_verdicts(lambda verdict: verdict == "Approved")
        before = project.fit(FORMULA, timeout=200)
        read_results(tab, north, before)

        (notification,) = webhook.requests
        assert "heart-risk is proposed" in notification
        assert urlsplit(url).path.strip("/") not in notification + north.log()
        webhook.answering.set()
        tab.follow("Notifications")
        assert "The test was sent" in tab.press("Send a test")

        remove_patient(tab, north)
        assert grant_exception(tab, team).flow["analysed"] < before.flow["analysed"]

        north.kill()
        north.start()
        north.wait_until(lambda: north.log().count("is connected") == 2, "the restart")
        assert "Nothing waits" in tab.follow("Overview")
        tab.follow("heart-risk")
        tab.tick()
        assert "its copy of the rows is deleted" in tab.press("Withdraw the approval")
        north.wait_until(lambda: "Rejected" in str(project.sites()), "the hub's news of the withdrawal")
        log = tab.follow("What has left")
        assert "has not reached the hub" not in log
        for text in ("Confirmed the keys", "granted an exception", "Removed a patient", "Deleted the project's copy"):
            assert text in log


def confirm_keys(tab, others):
    code = others[0].code(SITES[:3])
    at_each(others, "confirm", code)
    assert code in tab.follow("The keys of the sites")
    tab.fill("The fingerprint", code[::-1])
    assert "does not match" in tab.press("Confirm the keys")
    tab.fill("The fingerprint", code)
    assert "This list is confirmed" in tab.press("Confirm the keys")


def read_results(tab, north, report):
    north.results("heart-risk")
    log = tab.follow("What has left")
    assert "analyst" in log
    assert "B masked" in log
    assert "not masked" not in log
    assert "Without masks: the site's limits" in log
    assert "Sums for the analysis" in tab.follow("messages")
    tab.follow("one job")
    with tab.page.expect_download() as download:
        tab.page.get_by_text("Save report.json").click()
    assert json.loads(download.value.path().read_bytes())["digest"] == report.digest
    assert FORMULA in tab.follow("Its project")
    tab.follow("Report")
    assert FORMULA in tab.page.frame_locator("iframe").locator("body").inner_text()


def remove_patient(tab, north):
    patient = north.file.read_text().splitlines()[1].split(",")[0]
    tab.follow("Remove a patient")
    for typed, answer in (("nobody", "There is a problem"), (patient, "The patient is deleted")):
        tab.fill("Patient", f"patient_id={typed}")
        tab.tick()
        assert answer in tab.press("Remove the patient")
    assert MARKER not in tab.page.url + north.log() + str(north.audit())


def grant_exception(tab, team):
    north, *others = team.agents.values()
    project = team.project()
    with pytest.raises(WaitTimeoutError):
        project.fit(f"{FORMULA} + weight", exception="The protocol plans it", timeout=1)
    north.wait_until(lambda: "The protocol plans it" in tab.follow("Overview"), "the request")
    tab.follow("analyst asks for an exception")
    job = tab.page.url.rpartition("=")[2]
    assert "You have approved" in tab.press("Grant the exception")
    for agent in others:
        agent.wait_until(lambda agent=agent: job[:8] in agent.log(), "the request")
    at_each(others, "approve", job)
    return project.report(2, timeout=200)
