"""A site of a federation exports and applies its personal model from its own folder."""

import csv

import numpy as np
import pytest

from fedjob_protocol._numerics.tensors import decode
from tests.integration.federation.jobs import training
from tests.support.federations import confirm
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


def test_a_site_exports_its_personal_model_after_the_job(heart):
    heart.join(["north", "south"])
    confirm(heart.agents, "--without-secure-aggregation")
    document = training("own", secure=False, model={"name": "logistic", "exclude": ["b"]})
    document["spec"]["data"]["parameters"]["heldOut"] = 0
    run, south = heart.run(document), heart.agents["south"]
    heart.complete(run)
    shared = decode((south.results("own") / "model.safetensors").read_bytes())[0]
    south.command("export", "own", "--file", "own.safetensors")
    own = decode((south.folder / "own.safetensors").read_bytes())[0]
    assert (own.keys() - shared.keys(), np.array_equal(own["w"], shared["w"])) == ({"b"}, True)

    predicted = csv.DictReader(south.command("predict", "own", south.file).stdout.splitlines())
    truth = [row["ill"] for row in csv.DictReader(south.file.read_text().splitlines())]
    loss = -np.mean([np.log(float(row[f"probability_{ill}"])) for row, ill in zip(predicted, truth, strict=True)])
    assert loss == pytest.approx(run.folder.rounds()[-1].client_evaluations[1].metrics["loss"], rel=1e-4)
    assert "trained alone" in south.command("export", "own", "--alone", "--file", "x", check=False).stderr


def test_a_deleted_job_takes_the_sites_state_along_and_leaves_their_best_personal_model(heart):
    def states():
        return [*south.folder.rglob("trainer-*.state")]

    heart.join(["north", "south"])
    confirm(heart.agents, "--without-secure-aggregation")
    document = training("own", secure=False, model={"name": "logistic", "exclude": ["b"]})
    document["spec"]["objective"] = {"metric": "loss", "mode": "Min"}
    document["spec"]["aggregator"] = {"storage": {"retentionPolicy": {"whenDeleted": "Delete"}}}
    run, south = heart.run(document), heart.agents["south"]
    heart.complete(run)
    south.command("export", "own", "--file", "before.safetensors")
    assert states()

    heart.command("delete", str(run.folder.path), "--yes")

    wait_until(lambda: not states(), "the deletion of the state")
    south.command("export", "own", "--file", "after.safetensors")
    before, after = (decode((south.folder / f"{name}.safetensors").read_bytes())[0] for name in ("before", "after"))
    assert np.array_equal(before["b"], after["b"])
