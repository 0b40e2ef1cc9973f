"""The defaults of ``spec.training`` that follow from the model and the optimizer."""

import pytest

from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.types import dump


def spec_of(model, training=None, trainer=None, **parameters):
    group = {"name": "sites", "replicas": 1, "trainer": trainer}
    document = {"rounds": 2, "model": {"name": model, "parameters": parameters}, "clientGroups": [group]}
    return FederatedJobSpec.model_validate(document | ({"training": training} if training else {}))


@pytest.mark.parametrize(
    ("model", "optimizer", "rate"),
    [
        ("cnn", "SGD", 0.1),
        ("cnn", "Adam", 0.001),
        ("linear", "SGD", 0.01),
        ("logistic", "Adam", 0.01),
        ("image-classifier", "AdamW", 0.00005),
        ("image-classifier", "SGD", 0.001),
    ],
)
def test_each_model_and_optimizer_has_its_rate(model, optimizer, rate):
    assert spec_of(model, {"optimizer": {"name": optimizer}}).training.learning_rate == rate


def test_the_name_of_an_own_model_means_nothing():
    assert spec_of("linear", trainer="own:Net").training.learning_rate == 0.1
    assert spec_of("linear", {"optimizer": {"name": "RMSprop"}}, "own:Net").training.learning_rate == 0.001


def test_a_pretrained_model_needs_no_training_section():
    training = spec_of("language-model", lora={}).training
    assert (training.optimizer.name, training.batch_size, training.learning_rate) == ("Adam", 4, 0.0005)
    assert training.learning_rate_schedule.name == "Cosine"


def test_stated_values_stay_and_a_stored_spec_has_all():
    stated = spec_of("text-classifier", {"learningRate": 0.1, "batchSize": 32, "optimizer": {"name": "SGD"}}).training
    assert (stated.learning_rate, stated.batch_size, stated.learning_rate_schedule) == (0.1, 32, None)
    assert dump(spec_of("mlp", {"optimizer": {"name": "Adam"}}))["training"]["learningRate"] == 0.001
