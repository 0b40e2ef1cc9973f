"""A release's script resumes. A release from before scripts refuses one, and its people learn to upgrade."""

import subprocess
import sys

import pytest

import fedjob
from fedjob._results.remedies import remedy_for
from tests.released.releases import RELEASES, SINCE_0_4
from tests.support.builders import a_job
from tests.support.outside import HandStarted
from tests.support.runs import environment, live_run, manifest, write_manifest
from tests.support.tcp_ports import free_port
from tests.unit.client.federation.approval.test_scripts import a_script

WITHOUT_SCRIPTS = RELEASES[:3]
READ_ANALYSIS = "import sys; from fedjob_client._agent.approval.records import _parsed; _parsed(sys.argv[1].encode())"


def python(release, *arguments, **variables):
    variables = environment(PYTHONPATH=release.python_path(), **variables)
    command = [sys.executable, *arguments]
    return subprocess.run(command, env=variables, capture_output=True, text=True, timeout=120, check=False)


@pytest.mark.parametrize("release", SINCE_0_4, ids=str)
def test_a_script_resumes_with_its_kept_state_and_its_files(release, tmp_path):
    folder = release.restore(tmp_path / "script", "numpy-script")
    assert fedjob.open(folder / "interrupted").resume().digest == release.read("numpy-script/expected.json")["digest"]
    assert [(folder / f"passes-{index}.txt").read_text().split() for index in (0, 1)] == [list("123456")] * 2


@pytest.mark.parametrize("release", SINCE_0_4, ids=str)
def test_a_new_run_of_a_script_has_the_released_digest(release, tmp_path):
    folder = release.restore(tmp_path / "script", "numpy-script")
    run = fedjob.Job.from_yaml(folder / "job.yaml").run(dir=folder / "anew")
    assert run.digest == release.read("numpy-script/expected.json")["digest"]


@pytest.mark.slow
@pytest.mark.cold
@pytest.mark.parametrize("release", WITHOUT_SCRIPTS, ids=str)
def test_the_coordinator_learns_that_a_member_is_too_old(release, tmp_path):
    address = f"127.0.0.1:{free_port()}"
    group = {"name": "sites", "external": {}, "trainer": "train.py", "args": ["--fast"]}
    document = manifest("j", rounds=1, model={"name": "net"}, clientGroups=[group], evaluation={"modes": []})
    with live_run(write_manifest(tmp_path, document), tmp_path / "run", "--listen", address) as run:
        member = HandStarted(tmp_path, f"http://{address}", "--trainer", "train.py", PYTHONPATH=release.python_path())
        try:
            run.wait_until(lambda: "too old to run the script" in str(run.folder.document()), "the refusal")
        finally:
            member.kill()


@pytest.mark.slow
@pytest.mark.cold
@pytest.mark.parametrize("release", WITHOUT_SCRIPTS, ids=str)
def test_an_old_image_gets_its_remedy(release):
    config = a_script().config.model_dump_json(by_alias=True, exclude_none=True)
    done = python(release, "-m", "fedjob_client", "--host", "127.0.0.1", "--port", "0", FEDJOB_CONFIG=config)
    assert "too old to run scripts" in remedy_for(a_job().build(), "InvalidSpec", done.stderr, "j"), done.stderr


@pytest.mark.slow
def test_an_old_agent_asks_for_an_upgrade():
    done = python(WITHOUT_SCRIPTS[-1], "-c", READ_ANALYSIS, a_script().model_dump_json(by_alias=True))
    assert "upgrade fedjob at the site" in done.stderr
