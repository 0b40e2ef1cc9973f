"""The state of clients outlasts their pods."""

import re

import pytest

import fedjob
from tests.e2e.jobs import JOB_SECONDS, UNEVALUATED, digits, is_complete, job_selector
from tests.support.kubectl import RESOURCE, command
from tests.support.packings import completed
from tests.support.repository import ROOT, blocks
from tests.support.runs import write_manifest

PERSONAL = {
    "rounds": 3,
    "seed": 7,
    "clients": 2,
    "model": {"name": "mlp", "parameters": {"hiddenSizes": [16]}, "exclude": ["?2"]},
    "roundPolicy": {"clientsPerRound": 1},
    **UNEVALUATED,
}
"""Each client keeps its output layer to itself; with this seed a client takes part, pauses, and takes part again."""
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "16Mi"}}}
CONTAINER = {
    "name": "client",
    "volumeMounts": [{"name": "state", "mountPath": "/state"}],
    "env": [{"name": "FEDJOB_STATE_DIR", "value": "/state"}],
}
OWN_CLAIMS = {
    "volumeClaimTemplates": [{"metadata": {"name": "state"}, "spec": CLAIM}],
    "template": {"spec": {"containers": [CONTAINER]}},
}


def test_personal_layers_outlast_the_pods_of_each_round_and_can_be_copied(kubectl, loaded_images, tmp_path):
    local = fedjob.open(completed(write_manifest(tmp_path, digits("local", **PERSONAL)), "run").path)
    kubectl.apply(digits("default", clientPods="PerRound", **PERSONAL))
    kubectl.apply(digits("own", clientPods="PerRound", group=OWN_CLAIMS, **PERSONAL))
    for name in ("default", "own"):
        status = kubectl.wait_for_job(name, is_complete, "Complete", 2 * JOB_SECONDS)
        assert status["model"]["digest"] == local.digest
        assert sum("-state-" in claim for claim in kubectl.names("pvc", job_selector(name))) == 2

    run = fedjob.open("default", namespace=kubectl.namespace)
    with pytest.raises(fedjob.UsageError, match="is on the claim") as refusal:
        run.model(client=1)
    claim = re.search(r"claim (\S+);", refusal.value.message)[1]
    start = (
        f'claim={claim} image={loaded_images["client"]}; kubectl() {{ command kubectl -n {kubectl.namespace} "$@"; }}'
    )
    copying = blocks(ROOT / "docs/training/personal-models.md", "sh")[-1]
    command("bash", "-euo", "pipefail", "-c", f"{start}\n{copying}", cwd=tmp_path, seconds=JOB_SECONDS)
    own, expected = run.model(client=1, state_dir=tmp_path / "state"), local.model(client=1)
    assert {name: own[name].tobytes() for name in own} == {name: expected[name].tobytes() for name in expected}


def test_a_job_that_continues_a_deleted_one_has_the_state_of_its_clients(kubectl, tmp_path):
    six_rounds = PERSONAL | {"rounds": 6}
    local = fedjob.open(completed(write_manifest(tmp_path, digits("local", **six_rounds)), "run").path)
    kubectl.apply(digits("first", aggregator={"storage": {"size": "64Mi"}}, **PERSONAL))
    kubectl.wait_for_job("first", is_complete, "Complete", JOB_SECONDS)
    kubectl("delete", RESOURCE, "first", seconds=30)
    claim, *of_clients = sorted(kubectl.names("pvc", job_selector("first")))
    assert len(of_clients) == 2

    kubectl.apply(digits("longer", aggregator={"storage": {"continueFrom": claim}}, **six_rounds))
    assert kubectl.wait_for_job("longer", is_complete, "Complete", 2 * JOB_SECONDS)["model"]["digest"] == local.digest
