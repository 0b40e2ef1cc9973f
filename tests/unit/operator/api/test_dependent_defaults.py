"""Defaults that depend on other fields, and the jobs of earlier releases, which keep the values they began with."""

import pytest

from fedjob_operator._api.migration import as_begun
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.types import dump
from fedjob_operator._api.v1alpha1 import API_VERSION, KIND, FederatedJob

SPEC = {"rounds": 2, "model": {"name": "mlp"}, "clientGroups": [{"name": "sites", "replicas": 3}]}
CLASSIFIER = {"name": "text-classifier", "parameters": {"base": "lab/small"}}


def parsed(status=None, **fields):
    document = {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": "job"}, "spec": SPEC | fields}
    return FederatedJob.from_document(document | {"status": status or {}}).spec


@pytest.mark.parametrize(("unit", "weighting"), [("Client", "Uniform"), ("Record", "Examples")])
def test_the_weighting_follows_the_unit_of_privacy(unit, weighting):
    spec = parsed(privacy={"differential": {"unit": unit, "noiseMultiplier": 1, "maxEpsilon": 8}})
    assert dump(spec)["strategy"]["weighting"] == weighting


@pytest.mark.parametrize(
    ("given", "training", "added"),
    [
        ({}, {}, {"adaptRate": True, "frozenEmbeddings": True}),
        ({}, {"learningRate": 0.00005}, {"frozenEmbeddings": True}),
        ({"lora": {}}, {"optimizer": {"name": "SGD"}}, {}),
        ({"frozenEmbeddings": False, "adaptRate": False}, {}, {}),
    ],
)
def test_a_classifier_of_texts_gets_what_init_writes(given, training, added):
    parameters = CLASSIFIER["parameters"] | given
    spec = parsed(model=CLASSIFIER | {"parameters": parameters}, training=training)
    assert spec.model.parameters == parameters | added
    assert parsed(**dump(spec)) == spec


def test_a_job_of_an_earlier_release_keeps_its_rate_and_its_embeddings():
    training = {"learningRate": 0.1, "batchSize": 32, "optimizer": {"name": "SGD"}}
    stored = FederatedJobSpec.model_validate(SPEC | {"model": CLASSIFIER, "training": training})
    assert as_begun(parsed(model=CLASSIFIER), stored) == stored
    accepted = {"layout": [{"group": "sites", "first": 0, "count": 3}]}
    assert parsed(accepted, **dump(stored)) == stored
