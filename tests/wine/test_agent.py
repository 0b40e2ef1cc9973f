"""A site on Windows' Python joins through the system's proxy, runs as its task says, and completes a study."""

import json
import shlex
from xml.etree import ElementTree as ET

import pandas as pd
import pytest
import statsmodels.formula.api as smf

from tests.support.federations import DIRECT, SITES, Consortium, at_each, write_patients
from tests.support.projects import ProjectTeam
from tests.support.repository import ROOT
from tests.support.tcp_ports import free_port
from tests.support.tunnels import tunnelling_proxy
from tests.support.waiting import wait_until
from tests.unit.agent.page.test_server import get, post, version
from tests.wine.windows import Windows, windows_path


@pytest.fixture(scope="module")
def windows():
    with Windows(ROOT / ".cache/windows") as machine:
        yield machine


@pytest.fixture
def heart(windows, tmp_path, monkeypatch):
    """A federation with two sites on Linux. Nothing listens at its address, so only the proxy leads to the hub."""
    with tunnelling_proxy() as proxy:
        address = f"127.0.0.1:{proxy.server_port}"
        windows.set_proxy(address)
        for name, value in {"https_proxy": address, "no_proxy": "127.0.0.1"}.items():
            monkeypatch.setitem(DIRECT, name, value)
            monkeypatch.setenv(name, value)
        listening = "--host", "127.0.0.1", "--port", proxy.target
        with Consortium(tmp_path, *listening, url=f"https://127.0.0.2:{free_port()}") as consortium:
            consortium.join(SITES[:2])
            yield consortium
            print(consortium.logs())


class WindowsSite:
    def __init__(self, windows, folder):
        self.windows = windows
        self.state = folder / "state"
        self.file = write_patients(folder / "patients.csv", 7)

    def command(self, *words):
        return self.windows.run(
            self.windows.python, "-m", "fedjob_client", *words, "--state-dir", windows_path(self.state)
        )

    def start_task(self):
        """Run the task's command, in the place of Windows' Task Scheduler."""
        file = self.state / "agent-task.xml"
        assert windows_path(file) in self.command("service")
        task = ET.parse(file)
        line = f"{task.findtext('.//{*}Command')} {task.findtext('.//{*}Arguments')}"
        return self.windows.start(self.state.parent, *(word.strip('"') for word in shlex.split(line, posix=False)))

    def log(self):
        return "".join(file.read_text() for file in self.state.glob("agent.log"))


def test_variables_and_exceptions_override_the_systems_proxy(windows):
    windows.set_proxy("127.0.0.1:1", exceptions="127.0.0.3")
    code = """if True:
        from fedjob_protocol._http.proxies import proxies_for
        servers = [f"https://127.0.0.{number}:9" for number in (1, 2, 3)]
        for variables in ({}, {"NO_PROXY": "127.0.0.2"}, {"HTTPS_PROXY": "127.0.0.1:2"}):
            found = proxies_for(servers, variables)
            print(*(found[url].url[-1] if url in found else "direct" for url in servers))
    """
    ports = windows.run(windows.python, "-c", code, NO_PROXY="other.invalid")
    assert ports.splitlines() == ["direct 1 direct", "direct direct direct", "2 2 2"]


def test_an_agent_completes_a_study(windows, heart, tmp_path):
    east = WindowsSite(windows, tmp_path / "Klinik Süd & Ost")
    heart.callback(lambda: print(east.log()))
    heart.command("federation", "invite", "heart", "east")
    invitation = windows_path(heart.home / "east.invitation")
    east.command("join", invitation, "--data", f"patients={windows_path(east.file)}", "--yes", "--no-start")
    task = heart.enter_context(east.start_task())
    task.wait_until(lambda: "is connected" in east.log(), "the connection")

    url = east.command("page").strip()
    code = heart.agents["north"].code(SITES[:3])
    at_each(heart.agents.values(), "confirm", code)
    assert "list is confirmed" in post(f"{url}keys", action="confirm", code=code, version=code).text
    team = ProjectTeam(tmp_path, heart.home, heart.command)
    team.agents = heart.agents
    team.log_in("analyst")
    team.propose(analyses={"main": "ill ~ age + sex"})
    page = f"{url}project?id=heart-risk"
    assert "You have approved" in post(page, action="approve", version=version(page)).text
    team.approve()

    report = team.project().fit("ill ~ age + sex", timeout=200)
    rows = pd.concat(map(pd.read_csv, tmp_path.glob("*/patients.csv")))
    pooled = smf.logit("I(1 * (ill == 'yes')) ~ age + I(1 * (sex == 'male'))", rows).fit(disp=False)
    assert [term["estimate"] for term in report.coefficients] == pytest.approx(list(pooled.params), rel=1e-6)
    task.wait_until(lambda: ">Report<" in get(page).text, "the results")
    (result,) = east.state.glob("results/*/report.json")
    assert json.loads(result.read_bytes())["digest"] == report.digest

    patient = f"patient_id={pd.read_csv(east.file).patient_id[0]}"
    removal = post(f"{url}patient", action="forget", data="patients", patient=patient, understood="on")
    assert "The patient is deleted" in removal.text
    heart.command("federation", "remove", "heart", "east")
    assert wait_until(task.process.poll, "the end of the task") == 4
    assert "Traceback" not in east.log()
