"""The coordinator and four sites type the commands of their pages in docs/consortium."""

import json
import os
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pandas as pd
import pytest
import statsmodels.formula.api as smf

from fedjob._federation.hub import find_hub
from tests.support.federations import DIRECT, SITES, Daemon, write_patients
from tests.support.repository import ROOT, blocks
from tests.support.runs import environment
from tests.support.tcp_ports import free_port
from tests.support.waiting import WAIT_SECONDS, wait_until

SERVE, INVITE, SHOW, STUDY, SUBMIT, CHANGE, _HUB_ON_KUBERNETES = blocks(ROOT / "docs/consortium/federation.md", "sh")
JOIN, KEYS, CONFIRM, APPROVE, LEAVE, SERVICE, _AGENT_ON_KUBERNETES = blocks(ROOT / "docs/consortium/joining.md", "sh")
POLICY, _CHECK = blocks(ROOT / "docs/consortium/policy.md", "sh")


def shell(script, folder):
    variables = environment(XDG_STATE_HOME=str(folder), **DIRECT)
    done = subprocess.run(
        ["bash", "-euc", script], cwd=folder, env=variables, input="", capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def typed_at(folders, script):
    with ThreadPoolExecutor() as pool:
        return [*pool.map(lambda folder: shell(script, folder), folders)]


def join(stack, folder, invitation):
    """Join at a terminal, and answer yes."""
    write_patients(folder / "patients.csv", SITES.index(folder.name))
    invitation.rename(folder / "north.invitation")
    keyboard, terminal = os.openpty()
    for end in (keyboard, terminal):
        stack.callback(os.close, end)
    os.write(keyboard, b"y\n")
    script = f"exec {JOIN.strip()} < {os.ttyname(terminal)}"
    return stack.enter_context(Daemon(folder, "bash", "-c", script, XDG_STATE_HOME=str(folder)))


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_the_guides_lead_to_the_pooled_estimates_without_a_file_by_hand(tmp_path):
    home, sites = tmp_path / "coordinator", [tmp_path / name for name in SITES]
    with ExitStack() as stack:
        serve = SERVE.replace("heart.example.org:9443", f"localhost:{free_port()}")
        server = stack.enter_context(Daemon(home, "bash", "-c", f"exec {serve}"))
        server.wait_until(lambda: "page: " in server.log(), "the start")
        hub = find_hub("heart", near=home)
        shell(INVITE, home)
        agents = [join(stack, site, home / f"{site.name}.invitation") for site in sites]
        for agent in agents:
            agent.wait_until(lambda agent=agent: "is connected" in agent.log(), "the connection")
        code = re.search(r"(\w{4}-){7}\w{4}", shell(KEYS, sites[0]))[0]
        typed_at(sites, CONFIRM.replace("FINGERPRINT", code))
        catalogue = shell(SHOW, home)
        assert "weight" in catalogue
        assert "patient_id" not in catalogue

        def last_job_has(**facts):
            parts = [site for job in hub.view().jobs[-1:] for site in job.sites]
            return parts and all(getattr(site, name) == fact for site in parts for name, fact in facts.items())

        def approve():
            assert "ill ~ age + sex + strata(.site)" in shell(APPROVE, sites[0])
            typed_at(sites[1:], APPROVE.splitlines()[-1])
            wait_until(lambda: last_job_has(has_results=True), lambda: f"the results\n{server.log()}", 300)

        study = stack.enter_context(Daemon(home, "bash", "-euc", STUDY))
        stack.callback(lambda: [child.kill() for child in study.children()[:1]])
        study.wait_until(lambda: last_job_has(verdict="AwaitingApproval"), "the sites' answers")
        approve()
        assert study.process.wait(WAIT_SECONDS) == 0, study.log()

        rows = pd.concat([pd.read_csv(site / "patients.csv").assign(site=site.name) for site in sites])
        pooled = smf.logit("ill ~ age + sex + site", rows.assign(ill=(rows.ill == "yes") * 1)).fit(disp=0)
        for site in sites:
            (report,) = (json.loads(file.read_bytes()) for file in site.rglob("report.json"))
            (age,) = (item for item in report["coefficients"] if item["term"] == "age")
            assert (age["estimate"], age["standardError"]) == pytest.approx((pooled.params.age, pooled.bse.age))
            assert report["privacy"]["minParties"] >= 3

        assert "kg" in shell(POLICY, sites[0])
        shell(SUBMIT, home)
        server.wait_until(lambda: last_job_has(verdict="AwaitingApproval"), "the sites' answers")
        server.kill()
        server.start()
        server.wait_until(lambda: server.log().count("page: ") == 2, "the second start")
        approve()
        assert len({file.read_bytes() for file in sites[0].rglob("model.safetensors")}) == 1
        shell(CHANGE, home)
        assert "ExecStart=" in shell(SERVICE, sites[0])
        shell(LEAVE, sites[0])
        agents[0].process.wait(WAIT_SECONDS)
        assert [(site.name, site.state == "Left") for site in hub.view().sites] == [(at, at == "north") for at in SITES]
