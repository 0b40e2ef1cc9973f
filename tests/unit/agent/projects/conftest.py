import pytest

from fedjob_agent._commands.program import main
from tests.unit.agent.projects.site import ProjectSite


@pytest.fixture
def site(tmp_path):
    return ProjectSite(tmp_path / "north")


@pytest.fixture
def approved(site):
    site.accept()
    return site


@pytest.fixture
def typed(site, capsys):
    def run(*words):
        with pytest.raises(SystemExit) as ended:
            main([*words, "--state-dir", str(site.path)])
        return capsys.readouterr().out + (f"failed: {ended.value.code}" if ended.value.code else "")

    return run
