"""The sites of a federation grow trees once their policies list them, and apply them from their own folders."""

import csv

import numpy as np
import pandas as pd
import pytest

from tests.integration.federation.jobs import training
from tests.support.federations import at_each, confirm

xgboost = pytest.importorskip("xgboost")
pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]


def test_a_site_applies_and_exports_the_trees(heart):
    heart.join(["north", "south", "lake"])
    confirm(heart.agents)
    at_each(heart.agents.values(), "set", "trainers=[builtin:trees]")
    offers = heart.hub.catalogue
    heart.server.wait_until(lambda: all("builtin:trees" in each.trainers for each in offers().sites.values()), "offers")
    document = training("risk", model={"name": "trees"})
    del document["spec"]["strategy"]
    heart.complete(heart.run(document))
    south = heart.agents["south"]
    assert (south.results("risk") / "model.safetensors").is_file()

    predicted = csv.DictReader(south.command("predict", "risk", south.file).stdout.splitlines())
    chances = [float(row["probability_yes"]) for row in predicted]
    told = south.command("export", "risk", "--format", "xgboost", "--file", "model.json").stdout
    assert "classes, with codes from 0: no, yes" in told
    booster = xgboost.Booster(model_file=south.folder / "model.json")
    frame = pd.read_csv(south.file)[booster.feature_names].astype({"sex": "category"})
    np.testing.assert_allclose(booster.predict(xgboost.DMatrix(frame, enable_categorical=True)), chances, atol=1e-5)
    assert len({*chances}) > 3
