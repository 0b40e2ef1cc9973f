"""docs/start/first-cluster.md, run verbatim. `make e2e-smoke` runs it first, and uses its images for the other test."""

import hashlib
import os
import subprocess
from pathlib import Path

import pytest

from tests.e2e.installation import Installation, images
from tests.support.kubectl import Kubectl
from tests.support.repository import ROOT, blocks
from tests.support.waiting import wait_until

PAGE = ROOT / "docs/start/first-cluster.md"
TAG = os.environ.get("FEDJOB_E2E_TAG", "e2e")
SECONDS = 1800
MODEL = ROOT / "model.safetensors"


@pytest.fixture
def run(cluster, tmp_path: Path):
    """Run a block from the root of the checkout, as a reader would, but on the cluster of the tests."""

    def run_block(script: str) -> str:
        words = ["sh", "-euxc", script.replace("fedjob-demo.kubeconfig", f"{cluster}.kubeconfig")]
        variables = os.environ | {"KIND_CLUSTER_NAME": cluster, "TAG": TAG}
        done = subprocess.run(
            words, cwd=ROOT, env=variables, capture_output=True, text=True, timeout=SECONDS, check=False
        )
        (tmp_path / "output.txt").write_text(done.stdout + done.stderr)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    yield run_block
    for file in (MODEL, MODEL.with_name(f"{MODEL.name}.json")):
        file.unlink(missing_ok=True)
    Installation(images=images(TAG)).install()  # the other tests expect the chart's default values


def without_age(line: str) -> list[str]:
    """Return all columns except the age, which depends on timing."""
    *columns, _age, reason = line.split()
    return [*columns, reason]


@pytest.mark.timeout(SECONDS + 300)
def test_the_quick_start_works_verbatim(run):
    demo, _its_steps, look, fetch, delete = blocks(PAGE, "sh")
    select_cluster = look.splitlines()[0]
    shown = run(demo).partition("== kubectl get federatedjobs\n")[2].splitlines()[:2]
    (expected,) = blocks(PAGE, "text")
    assert [*map(without_age, shown)] == [*map(without_age, expected.splitlines())]
    assert "phase: Complete" in run(look)
    left = Kubectl("fedjob-demo")
    digest = left.status("digits")["best"]["digest"]
    assert f"digest: {digest}\n" in run(f"{select_cluster}\n{fetch}")
    assert f"sha256:{hashlib.sha256(MODEL.read_bytes()).hexdigest()}" == digest
    run(f"{select_cluster}\n{delete}")
    wait_until(lambda: not left.names("pods", "fedjob.dev/job=digits"), "the end of the job's pods")
