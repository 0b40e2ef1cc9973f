import pytest

from fedjob_agent._page.running import page_url, serving_steward
from tests.support.web_site import web_site
from tests.unit.agent.projects.site import ProjectSite


@pytest.fixture
def site(tmp_path, monkeypatch):
    monkeypatch.setenv("no_proxy", "*")
    return ProjectSite(tmp_path / "north")


@pytest.fixture
def url(site):
    with serving_steward(site.folder):
        yield page_url(site.folder)


@pytest.fixture
def other():
    with web_site() as server:
        yield server
