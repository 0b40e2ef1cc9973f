"""The systemd unit of an agent."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from fedjob_agent._service.systemd import systemd_unit
from fedjob_client.errors import SettingsError


def unit(folder, python="/bin/python", **variables):
    return systemd_unit(Path(folder), federation="heart", site="lab", user="me", python=python, environment=variables)


def test_a_unit_has_no_password_and_no_further_line():
    assert "sesame" not in unit("/state", HTTPS_PROXY="http://me:sesame@localhost:3128")
    with pytest.raises(SettingsError, match="cannot hold"):
        unit("/state\nUser=root")


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="needs systemd")
def test_systemd_reads_odd_paths_as_they_are(tmp_path):
    (python := tmp_path / "my %h $python").symlink_to(sys.executable)
    (file := tmp_path / "agent.service").write_text(unit('/a "b" 5%h $HOME', str(python), NO_PROXY="a %h, $b"))
    command, variables = ["systemd-analyze", "verify", file], os.environ | {"SYSTEMD_LOG_LEVEL": "debug"}
    read = subprocess.run(command, env=variables, capture_output=True, text=True, check=True)
    assert f"{file}:" not in read.stderr
    assert "Environment: NO_PROXY=a %h, $b\n" in read.stdout
    assert r'--state-dir "/a \"b\" 5%h \$\$HOME"' in read.stdout  # $$ becomes $ at the start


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
    agent = {"federation": "heart", "site": "lab", "user": "me", "python": "/bin/python", "environment": {}}
    lines = systemd_unit(Path("/state"), has_nvidia=has_nvidia, **agent).splitlines()
    assert ("NoNewPrivileges=yes" in lines) is not has_nvidia
