"""The training client needs nothing of the site's agent."""

import json
import os
import subprocess
import sys

import pytest

from fedjob_client._command import command_line, main, with_environment
from fedjob_client.errors import SettingsError
from fedjob_client.settings import Settings
from fedjob_protocol._runtime.process import EXIT_USAGE
from tests.integration.client_support import a_config

JOB = {
    "apiVersion": "fedjob.dev/v1alpha1",
    "kind": "FederatedJob",
    "metadata": {"name": "plain"},
    "spec": {
        "rounds": 1,
        "model": {"name": "mlp"},
        "data": {"name": "digits", "partition": {"scheme": "IID"}},
        "clientGroups": [{"name": "clients", "replicas": 2}],
    },
}


@pytest.mark.slow
def test_a_local_run_never_imports_the_agent(tmp_path):
    (tmp_path / "shadow").mkdir()
    (tmp_path / "shadow/fedjob_agent.py").write_text("open(__file__ + '.imported', 'w').close()")
    (tmp_path / "job.yaml").write_text(json.dumps(JOB))
    environment = os.environ | {"PYTHONPATH": str(tmp_path / "shadow")}
    command = [sys.executable, "-m", "fedjob", "run", "job.yaml"]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert not (tmp_path / "shadow/fedjob_agent.py.imported").exists()


@pytest.mark.parametrize(
    ("words", "is_plain"), [([], True), (["--host", "::"], True), (["jobs"], False), (["--server-url=a"], False)]
)
def test_a_pod_loads_the_agent_only_for_what_a_site_does(words, is_plain):
    assert (command_line(words, {"FEDJOB_CONFIG": "{}"}) is main) == is_plain


@pytest.mark.parametrize("words", [["approve", "study"], ["--data", "a=b.csv", "--server-url", "https://a"]])
def test_a_missing_agent_is_named(words, monkeypatch, capsys):
    monkeypatch.setitem(sys.modules, "fedjob_agent", None)
    assert command_line(["--port", "8001"], {}) is main
    with pytest.raises(SystemExit, match=str(EXIT_USAGE)):
        command_line(words, {})
    message = "the site's agent is not installed; for this command, reinstall fedjob-client or fedjob"
    assert capsys.readouterr().err == f"fedjob-client: {message}\n"


def test_a_member_takes_no_job_from_its_environment(monkeypatch):
    monkeypatch.setenv("FEDJOB_CONFIG", a_config().model_dump_json(by_alias=True))
    with pytest.raises(SettingsError, match="gets its job from the server"):
        with_environment(Settings(server_urls=("https://a",)))
