"""In a real browser, markup from the hub stays harmless, and another page cannot use the steward's."""

import pytest

from fedjob_client._policy.project_history import ProjectHistory
from tests.support.browser import browser_tab
from tests.unit.agent.approval.hospital import a_study
from tests.unit.agent.projects.site import NAME, a_project

pytestmark = pytest.mark.slow
MARKUP = "</q><img src=x onerror=alert(1)><script>alert(1)</script>{{7*7}}"


@pytest.fixture
def tab():
    with browser_tab() as opened:
        yield opened


def test_markup_stays_text_while_the_steward_decides(site, url, tab):
    def shows_as_text(text):
        return MARKUP in text and "\u202e" not in text and tab.page.locator("img, script").count() == 0

    site.propose(a_project(purpose=f"{MARKUP}\u202e", reference=MARKUP))
    assert shows_as_text(tab.open(url))
    assert shows_as_text(tab.follow("is proposed for ada, ben"))
    tab.fill("Reason", MARKUP)
    assert "Rejected by you" in tab.press("Reject the project")
    assert shows_as_text(tab.press("Approve the project"))
    tab.press("Bar ada")
    assert site.ask().startswith("Re")
    tab.press("Lift the bar on ada")
    assert site.ask() == "Approved"

    site.edit(trustResearchers=False)
    site.ask(site.study("ill ~ arm"))
    tab.follow("Overview")
    tab.follow("asks for a further analysis")
    site.ask(site.study("ill ~ age + arm"))
    assert "nothing was approved" in tab.press("Approve these analyses")
    assert "You have approved these analyses" in tab.press("Approve these analyses")
    assert site.answer() == "Approved"

    site.edit(trustResearchers=True)
    ProjectHistory(site.folder.project_folder(NAME)).pause("a group has become too small")
    tab.follow("Overview")
    tab.follow("is paused")
    tab.press("Accept the risk and go on")
    assert site.ask() == "Approved"

    site.ask(exception=MARKUP)
    assert shows_as_text(tab.follow("Overview"))
    assert shows_as_text(tab.follow("ada asks for an exception"))
    tab.press("Reject it")
    assert site.answer() == "Rejected"
    assert shows_as_text(tab.follow("What has left"))

    site.propose(a_project(researchers=("ada", "eve"), revision=2))
    tab.follow("Overview")
    assert 'adds "eve"' in tab.follow("An amendment")
    tab.press("Approve the amendment")
    assert site.ask(researcher="eve") == "Approved"


def test_a_report_can_neither_run_nor_load_nor_open_anything(site, url, tab, other):
    site.propose()
    site.announce(a_study("ill ~ age"))
    away = f"http://{other.address}/"
    results = site.folder.results_folder(site.notice)
    results.mkdir(parents=True)
    (results / "report.html").write_text(f"""
        "></iframe><meta name=referrer content=unsafe-url><meta http-equiv=refresh content="0; {away}">
        <style>@import "{away}"; p {{ background: url({away}) }}</style><img src={away}><iframe src={away}></iframe>
        <p>calm</p><script>document.body.append("has " + "run")</script>
        <form method=post action="project?id={NAME}"><button name=action value=reject>form</button></form>
        <a href={away} target=_top>top</a> <a href={away} target=_blank>new</a> <a href={away} ping={away}>here</a>
    """)
    report = f"{url}report?id={site.notice.uid}"
    tab.open(report)
    frame = tab.page.frame_locator("iframe")
    text = frame.locator("body").inner_text()
    assert "calm" in text
    assert "has run" not in text
    for name in ("form", "top", "new", "here"):
        frame.get_by_text(name, exact=True).click()
    assert [page.url for page in tab.page.context.pages] == [report]
    tab.follow("Overview")
    assert other.requests == []
    assert site.verdict() == "AwaitingApproval"


def test_another_page_can_do_nothing_even_with_the_token(site, url, tab, other):
    site.propose()
    other.html = f"""<iframe src="{url}"></iframe>
        <form method=post action="{url}project?id={NAME}"><button name=action value=reject>Win</button></form>"""
    tab.open(f"http://{other.address}/")
    assert NAME not in tab.page.frames[1].content()
    assert tab.page.evaluate("url => fetch(url).then(answer => answer.text(), () => 'blocked')", url) == "blocked"
    assert "does not come from the site" in tab.press("Win")
    assert site.verdict() == "AwaitingApproval"
