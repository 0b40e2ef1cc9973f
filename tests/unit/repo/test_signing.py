"""A release signs what it pushes. Scripts stand in for docker and cosign, and record their arguments."""

import os
import shutil
import subprocess

import pytest

from tests.support.repository import ROOT
from tests.unit.repo.test_docs_ci import WORKFLOWS

DOCKER = """#!/bin/sh
for word; do
  case $last in --metadata-file) file=$word;; --tag) name=${word%:*};; --platform) platforms=$word;; esac
  last=$word
done
echo "$name@sha256:$$" >> pushed
echo "${name##*/} $platforms" >> platforms
printf '{"containerimage.digest": "sha256:%s"}\\n' $$ > "$file"
"""
COSIGN = '#!/bin/sh\necho "$3" >> signed\n'


@pytest.fixture
def make(tmp_path):
    for name in ("Makefile", "VERSION"):
        shutil.copy(ROOT / name, tmp_path)
    for name, script in (("docker", DOCKER), ("cosign", COSIGN)):
        (tmp_path / name).write_text(script)
        (tmp_path / name).chmod(0o755)
    variables = {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
    return lambda *targets: subprocess.run(["make", *targets], cwd=tmp_path, env=variables, check=False).returncode


def test_every_pushed_image_is_signed_by_its_digest(make, tmp_path):
    assert make("release-images", "release-sign") == 0
    pushed, signed = (sorted((tmp_path / name).read_text().split()) for name in ("pushed", "signed"))
    assert signed == pushed
    assert any("/server@" in image for image in signed)


@pytest.mark.parametrize("has_conda_pins", [False, True])
def test_images_for_cpus_are_released_for_arm64_if_they_have_pins(make, tmp_path, has_conda_pins):
    if has_conda_pins:
        (tmp_path / "requirements").mkdir()
        (tmp_path / "requirements/image-client-torch-cpu.arm64.conda").touch()
    assert make("release-images") == 0
    built = dict(map(str.split, (tmp_path / "platforms").read_text().splitlines()))
    only_amd64 = (
        {"client-cuda", "client-torch"} if has_conda_pins else {"client-cuda", "client-torch", "client-torch-cpu"}
    )
    assert built.keys() > only_amd64
    for name, platforms in built.items():
        assert platforms == ("linux/amd64" if name in only_amd64 else "linux/amd64,linux/arm64"), name


def test_signing_fails_if_nothing_was_pushed(make, tmp_path):
    assert make("release-sign") != 0
    assert not (tmp_path / "signed").exists()


def test_the_workflow_signs_after_it_pushes():
    commands = "\n".join(step.get("run", "") for step in WORKFLOWS["release"]["jobs"]["images"]["steps"])
    assert commands.index("make release-images") < commands.index("make release-sign")
