"""A release signs what it pushes. Scripts stand in for docker and cosign, and record their arguments."""

import os
import shutil
import subprocess

import pytest

from tests.support.repository import ROOT
from tests.unit.repo.test_docs_ci import WORKFLOWS

DOCKER = """#!/bin/sh
for word; do
  case $last in --metadata-file) file=$word;; --tag) name=${word%:*};; esac
  last=$word
done
echo "$name@sha256:$$" >> pushed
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


def test_signing_fails_if_nothing_was_pushed(make, tmp_path):
    assert make("release-sign") != 0
    assert not (tmp_path / "signed").exists()


def test_the_workflow_signs_after_it_pushes():
    commands = "\n".join(step.get("run", "") for step in WORKFLOWS["release"]["jobs"]["images"]["steps"])
    assert commands.index("make release-images") < commands.index("make release-sign")
