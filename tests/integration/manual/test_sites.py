"""Two sites join a job by the commands of their guide, and by those for users of FLARE."""

import re
import subprocess
from pathlib import Path

import pytest

from tests.support.certificates import make_certificate
from tests.support.repository import ROOT, blocks, section
from tests.support.runs import FEDJOB, environment, fedjob, live_run, manifest, write_manifest
from tests.support.tcp_ports import free_port
from tests.support.waiting import wait_until

POLICY = ROOT / "docs/consortium/policy.md"
SERVING = ROOT / "docs/consortium/single-job.md"


@pytest.mark.slow
def test_a_flare_script_is_converted_as_documented(tmp_path: Path):
    text = section(ROOT / "docs/concepts/other-systems.md", "NVIDIA FLARE")
    for language, name in (("python", "client.py"), ("yaml", "job.yaml")):
        (block,) = re.findall(rf"^```{language}\n(.*?)^```", text, re.MULTILINE | re.DOTALL)
        (tmp_path / name).write_text(block, encoding="utf-8")
    (commands,) = re.findall(r"^```sh\n(.*?)^```", text, re.MULTILINE | re.DOTALL)
    path = {"PATH": f"{Path(FEDJOB).parent}:{environment()['PATH']}"}
    done = subprocess.run(
        ["bash", "-euc", commands], cwd=tmp_path, env=environment(**path), capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    assert "weights" in done.stdout


@pytest.mark.slow
def test_members_need_tokens_and_the_server_its_own_key(tmp_path: Path):
    _, _, tokens, certificate = blocks(SERVING, "sh")
    group = {"name": "sites", "external": {"members": ["north-hospital", "lab-7"]}}
    about = {"rounds": 1, "model": {"name": "logistic"}, "data": {"name": "patients"}}
    file = write_manifest(tmp_path, manifest("m", clientGroups=[group], evaluation={"modes": ["Clients"]}, **about))

    def refusal(*options: str, **variables: str) -> str:
        done = fedjob("run", file, "--listen", f"0.0.0.0:{free_port()}", *options, cwd=tmp_path, **variables)
        assert done.returncode == 2, done.stdout
        return done.stderr

    assert "member north-hospital has no token: write one to north-hospital" in refusal()
    subprocess.run(["bash", "-euc", f"{tokens}\n{certificate}"], cwd=tmp_path, check=True, capture_output=True)
    make_certificate(tmp_path, "other")
    settings = {"FEDJOB_MEMBER_TOKENS": "tokens"}
    message = refusal("--tls-cert", "server.pem", "--tls-key", "other.key", **settings)
    assert "--tls-cert " in message
    assert "server.pem cannot be used: the key does not belong to it" in message
    (tmp_path / "tokens" / "lab-7").write_text((tmp_path / "tokens" / "north-hospital").read_text())
    assert "the members north-hospital and lab-7 have the same token" in refusal(**settings)


@pytest.mark.slow
def test_two_sites_join_as_documented(tmp_path: Path):
    (_, check), (serve, join, *_) = blocks(POLICY, "sh"), blocks(SERVING, "sh")
    (*_, policy), (job,) = blocks(POLICY, "yaml"), blocks(SERVING, "yaml")
    (tmp_path / "job.yaml").write_text(job, encoding="utf-8")
    port, token = str(free_port()), re.findall(r"FEDJOB_REGISTRATION_TOKEN=(\S+)", serve)[0]
    (address,) = re.findall(r"^fedjob run job.yaml --listen (\S+)$", serve, re.MULTILINE)
    script = re.sub(r"^fedjob-client", r"exec \g<0>", join.replace("9000", port), flags=re.MULTILINE)
    started = []
    settings = {"FEDJOB_REGISTRATION_TOKEN": token}
    listen = ("--listen", address.replace("9000", port))
    with live_run(tmp_path / "job.yaml", tmp_path / "run", *listen, settings=settings) as run:
        try:
            for site in range(2):
                folder = tmp_path / f"site-{site}"
                folder.mkdir()
                rows = [f"{age},{age % 7 + site},{int(age > 50)}" for age in range(20, 90)]
                (folder / "patients.csv").write_text("\n".join(["age,marker,outcome", *rows]), encoding="utf-8")
                if site:  # one of them has a policy
                    (folder / "site.yaml").write_text(policy, encoding="utf-8")
                    (folder / "job.yaml").write_text(job, encoding="utf-8")
                    accepted = subprocess.run(["bash", "-euc", check], cwd=folder, env=environment(), check=True)
                    assert accepted.returncode == 0
                    script = script.replace("--data patients=patients.csv", "--site site.yaml")
                variables = environment(FEDJOB_PORT=str(free_port()), XDG_STATE_HOME=str(folder))
                with (folder / "log").open("wb") as log:
                    started.append(
                        subprocess.Popen(["bash", "-euc", script], cwd=folder, env=variables, stdout=log, stderr=log)
                    )
            assert run.finish() == 0, run.output
            assert f"clients join with: FEDJOB_REGISTRATION_TOKEN=… SERVER_URL=http://127.0.0.1:{port}" in run.output
            for site, farewell in enumerate(["takes no further job", "waits for the server's next job"]):
                text = (tmp_path / f"site-{site}" / "log").read_text
                wait_until(lambda text=text, farewell=farewell: farewell in text(), "the end")
                assert "Traceback" not in text()
        finally:
            for process in started:
                process.kill()
                process.wait()
    assert "Traceback" not in (run.folder.path / "logs" / "aggregator.log").read_text(encoding="utf-8")
    assert all(len(record.contributors) == 2 for record in run.folder.rounds()[1:])
