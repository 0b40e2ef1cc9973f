"""The whole example notebook, with the PyTorch image."""

import json
import os

import pytest

from tests.e2e.installation import IMAGE_SECONDS, load
from tests.support.kubectl import command
from tests.support.repository import ROOT


@pytest.mark.huge
@pytest.mark.timeout(2400)
def test_a_pytorch_model_from_a_cell_gives_the_local_digest_on_a_cluster(kubectl, cluster, tmp_path):
    if "FEDJOB_E2E_TAG" not in os.environ:
        command("make", ".venv-adapters/.dev", "image-torch", "TAG=e2e", cwd=ROOT, seconds=IMAGE_SECONDS)
        load(cluster, "fedjob.invalid/client-torch:e2e")
    config = json.loads(kubectl("config", "view", "--minify", "--flatten", "--output=json"))
    config["contexts"][0]["context"]["namespace"] = kubectl.namespace
    (tmp_path / "config").write_text(json.dumps(config))
    program = f"from tests.support.notebooks import *; print(execute_example({str(tmp_path)!r}))"
    variables = os.environ | {"KUBECONFIG": str(tmp_path / "config")}
    assert "same digest: True" in command(
        ROOT / ".venv-adapters/bin/python", "-c", program, cwd=ROOT, env=variables, seconds=900
    )
