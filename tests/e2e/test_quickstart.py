"""docs/start/first-cluster.md, run verbatim."""

import hashlib
import subprocess
from pathlib import Path

from tests.e2e.installation import Installation
from tests.support.kubectl import Kubectl
from tests.support.repository import ROOT, blocks
from tests.support.waiting import wait_until

PAGE = ROOT / "docs/start/first-cluster.md"
SECONDS = 1200


def run(script: str, folder: Path) -> str:
    """Run a block from the root of the checkout, as a reader would. It also writes its files there."""
    done = subprocess.run(
        ["sh", "-euxc", script], cwd=ROOT, capture_output=True, text=True, timeout=SECONDS, check=False
    )
    (folder / "output.txt").write_text(done.stdout + done.stderr)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def without_age(line: str) -> list[str]:
    """Return all columns except the age, which depends on timing."""
    *columns, _age, reason = line.split()
    return [*columns, reason]


def test_the_quick_start_works_verbatim(cluster, installation, tmp_path):
    create, *rest = blocks(PAGE, "sh")
    assert create.startswith("kind create cluster")  # the test cluster is used instead
    install, apply, fetch, delete = (block.replace("--name fedjob", f"--name {cluster}") for block in rest)
    installation.uninstall()
    model = ROOT / "model.safetensors"
    try:
        run(install, tmp_path)
        shown = run(apply, tmp_path).splitlines()[-2:]
        (expected,) = blocks(PAGE, "text")
        assert [*map(without_age, shown)] == [*map(without_age, expected.splitlines())]
        left = Kubectl("default")
        digest = left.status("digits")["model"]["digest"]
        assert f"digest: {digest}\n" in run(fetch, tmp_path)
        assert f"sha256:{hashlib.sha256(model.read_bytes()).hexdigest()}" == digest
        run(delete, tmp_path)
        wait_until(lambda: not left.names("pods", "fedjob.dev/job=digits"), "the end of the job's pods")
    finally:
        for file in (model, model.with_name(f"{model.name}.json")):
            file.unlink(missing_ok=True)
        Installation(images=installation.images).install()
