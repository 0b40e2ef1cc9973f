"""The systemd unit of an agent."""

import os
import shutil
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock

import pytest

from fedjob_agent._commands.site_commands import service
from fedjob_agent._service.systemd import systemd_unit
from fedjob_client.errors import SettingsError


def unit(folder, python="/bin/python", working_folder="/work", *, has_nvidia=False, **variables):
    agent = {"federation": "heart", "site": "lab", "user": "me", "python": python, "environment": variables}
    return systemd_unit(Path(folder), working_folder=Path(working_folder), has_nvidia=has_nvidia, **agent)


def test_a_unit_has_no_password_and_no_further_line():
    assert "sesame" not in unit("/state", HTTPS_PROXY="http://me:sesame@localhost:3128")
    with pytest.raises(SettingsError, match="cannot hold"):
        unit("/state\nUser=root")
    with pytest.raises(SettingsError, match="cannot hold"):
        unit("/state", working_folder="/work\nUser=root")


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="needs systemd")
def test_systemd_reads_odd_paths_as_they_are(tmp_path):
    (python := tmp_path / "my %h $python").symlink_to(sys.executable)
    text = unit('/a "b" 5%h $HOME', str(python), '/c "d" 5%h $HOME\\', NO_PROXY="a %h, $b")
    (file := tmp_path / "agent.service").write_text(text)
    command, variables = ["systemd-analyze", "verify", file], os.environ | {"SYSTEMD_LOG_LEVEL": "debug"}
    read = subprocess.run(command, env=variables, capture_output=True, text=True, check=True)
    assert f"{file}:" not in read.stderr
    assert 'WorkingDirectory: /c "d" 5%h $HOME\\\n' in read.stdout
    assert "Environment: NO_PROXY=a %h, $b\n" in read.stdout
    assert r'--state-dir "/a \"b\" 5%h \$\$HOME"' in read.stdout  # $$ becomes $ at the start


@pytest.mark.skipif(os.name == "nt", reason="Windows gets a task")
def test_the_service_works_in_the_folder_of_its_terminal(tmp_path, monkeypatch, capsys):
    folder = Mock(state_dir=tmp_path / "state", enrolment_file=tmp_path)
    monkeypatch.setattr("fedjob_agent._dialog.exits.log_to_stderr", lambda level: None)
    monkeypatch.chdir(tmp_path)
    service(where=Mock(open=lambda: folder))
    assert f"\nWorkingDirectory={tmp_path.resolve()}/\n" in capsys.readouterr().out


def test_a_unit_keeps_the_settings_of_gpus_and_models_and_names_what_may_be_secret():
    kept = {"CUDA_VISIBLE_DEVICES": "", "FEDJOB_GPUS": "1", "HF_HUB_OFFLINE": "1", "AWS_PROFILE": "lab"}
    secret = dict.fromkeys(["HF_TOKEN", "AWS_SECRET_ACCESS_KEY", "PGPASSWORD", "HF_ENDPOINT"], "me:sesame@localhost")
    text = unit("/state", **kept, **secret, HF_HOME="models", EDITOR="vi")
    for name, value in (kept | {"HF_HOME": Path.cwd() / "models"}).items():
        assert f'\nEnvironment="{name}={value}"\n' in text
    for name in secret:
        assert f"\n# {name} is not copied" in text
    assert "sesame" not in text
    assert "EDITOR" not in text


@pytest.mark.parametrize("has_nvidia", [False, True])
def test_only_a_machine_with_nvidias_helper_may_gain_privileges(has_nvidia):
    lines = unit("/state", has_nvidia=has_nvidia).splitlines()
    assert ("NoNewPrivileges=yes" in lines) is not has_nvidia
