"""The built manual works in a browser without a network, on a laptop's screen. `make test-manual` builds it first."""

import re
import threading
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

import pytest

from tests.support.browser import browser_tab
from tests.support.repository import ROOT

SITE = ROOT / "build/site"
NAVIGATION = (ROOT / "docs/mkdocs.yml").read_text(encoding="utf-8")
PAGES = re.findall(r" (\S+)\.md$", NAVIGATION, re.MULTILINE)
QUERIES = {
    "firewall ports": "consortium/joining",
    "what data leaves my site": "consortium/what-leaves",
    "migrate from flower": "training/flower",
    "job stuck pending": "operate/troubleshooting",
    "non-iid fedprox": "training/strategies",
    "client dropout": "concepts/rounds",
    "straggler": "concepts/rounds",
    "global model": "concepts/rounds",
    "cross-silo": "index",
    "poisoning": "training/strategies",
    "datashield": "concepts/other-systems",
    "minimum cell size": "consortium/disclosure",
    "revoke approval": "consortium/joining",
    "approve job": "consortium/joining",
    "rotate certificate": "consortium/federation",
    "hyperparameter tuning": "training/python",
    "audit log export": "consortium/joining",
    "small cell suppression": "studies/report",
    "class imbalance": "studies/prediction",
    "resume checkpoint": "training/jobs",
    "air-gapped": "start/install",
    "offline installation": "start/install",
    "spot instances": "operate/spot-nodes",
    "multi-cluster": "operate/multi-cluster",
    "encryption at rest": "operate/storage",
    "maxModelBytes": "reference/policy",
    "VolumeTooSmall": "reference/warnings",
}
SCROLLABLE = "html, .md-typeset__scrollwrap, pre > code"
CUT_OFF = "all => all.filter(box => box.scrollWidth > box.clientWidth + 1).map(box => box.innerText.slice(0, 80))"


@pytest.fixture(scope="module")
def address():
    if not SITE.exists():
        pytest.fail("the site is not built; run `make docs`")
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=SITE)) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/"
        server.shutdown()


@pytest.fixture(scope="module")
def laptop():
    with browser_tab() as tab:
        tab.page.set_viewport_size({"width": 1366, "height": 768})
        tab.page.set_default_timeout(20_000)
        yield tab.page


@pytest.fixture
def page(address, laptop):
    """Yield the browser's page, and fail if it has asked for anything outside the site."""
    requested = []

    def note(request):
        requested.append(request.url)

    laptop.on("request", note)
    yield laptop
    laptop.unroute_all()
    laptop.remove_listener("request", note)
    assert [url for url in requested if not url.startswith(address)] == []


@pytest.mark.parametrize(("query", "expected"), QUERIES.items())
def test_a_query_finds_its_page_in_the_first_three_hits(page, address, query, expected):
    page.goto(address)
    page.locator(".md-search__button").click()
    page.get_by_role("combobox").fill(query)
    hits = page.get_by_role("option")
    hits.first.wait_for()  # times out unless one section has all words of the query

    links = hits.evaluate_all("all => all.map(hit => hit.href)")
    assert f"/{expected}.html" in [urlsplit(link).path for link in links[:3]]


@pytest.mark.parametrize("name", PAGES)
def test_a_page_shows_its_diagrams_and_fits_the_screen(page, address, name):
    source = name.removeprefix("repository/") if name.startswith("repository/") else f"docs/{name}"
    diagrams = (ROOT / f"{source}.md").read_text(encoding="utf-8").count("```mermaid")

    # Indexing the manual for each page would take most of the time.
    page.route("**/workers/search*.js", lambda route: route.fulfill(body="", content_type="text/javascript"))
    assert page.goto(f"{address}{name.replace('README', 'index')}.html").ok
    for number in range(diagrams):
        page.locator("div.mermaid").nth(number).wait_for()

    assert page.locator(SCROLLABLE).evaluate_all(CUT_OFF) == []
