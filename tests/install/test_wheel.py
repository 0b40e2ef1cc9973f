"""The results of `python -m build`: their content, and a job that runs from the wheel."""

import subprocess
import tarfile
import zipfile
from pathlib import Path

import pytest

from tests.support.repository import PACKAGES, files

pytestmark = pytest.mark.timeout(600)  # the first test downloads the libraries


def test_the_wheel_runs_a_job_and_names_missing_extras(wheel, clone, user):
    user.install(wheel)
    assert user.location("fedjob_client").is_relative_to(user.programs.parent)
    user.assert_has_programs()
    user.assert_trains()
    manifest = clone / "examples/01-minimal.yaml"
    refusals = {
        "kubernetes": user.run("fedjob-operator", "--help", exit_code=1),
        "plot": user.run("fedjob", "partition", manifest, "--plot", "parts.png", exit_code=2),
        "tensorboard": user.run("fedjob", "run", manifest, "--tensorboard", "curves", exit_code=2),
    }
    for extra, output in refusals.items():
        assert f"the extra [{extra}]" in output
        assert "Traceback" not in output


def test_the_wheel_has_exactly_our_packages_and_no_local_path(wheel, clone):
    sources = [Path(folder, "src") for folder in PACKAGES]
    expected = {path.relative_to(source) for source in sources for path in files() if path.is_relative_to(source)}
    with zipfile.ZipFile(wheel) as archive:
        content = {name: archive.read(name) for name in archive.namelist()}
    assert {Path(name) for name in content if ".dist-info/" not in name} == expected
    assert [name for name, data in content.items() if bytes(clone) in data or b"@ file:" in data] == []


def test_the_sdist_has_only_the_folders_of_the_packages(sdist):
    with tarfile.open(sdist) as archive:
        folders = {name.split("/")[1] for name in archive.getnames() if name.count("/") > 1}
    assert folders == {"agent", "cli", "images", "operator", "protocol", "workloads"}


def test_a_build_leaves_the_checkout_clean_and_keeps_the_manifest_in_dist(wheel, clone):
    assert wheel.with_name("install.yaml").is_file()
    assert subprocess.check_output(["git", "status", "--porcelain"], cwd=clone) == b""
