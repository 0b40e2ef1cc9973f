"""Manifests in which a pretrained model cannot work."""

import pytest

from fedjob_operator._validation.parameters import builtin_problems, training_problems
from tests.unit.operator.api_samples import spec
from tests.unit.operator.validation.test_privacy_rules import clients

MODEL = {"name": "image-classifier", "parameters": {"base": "a/b"}}
ADAM_W = {"optimizer": {"name": "AdamW", "parameters": {"weightDecay": 0.01}}}


def refusals(**fields):
    return [str(each) for check in (builtin_problems, training_problems) for each in check(spec(**fields))]


@pytest.mark.parametrize("data", [{"name": "digits"}, {"name": "texts", "path": "a.csv"}])
def test_another_data_set_is_refused_unless_an_own_trainer_reads_it(data):
    (found,) = refusals(model=MODEL, data=data)
    assert f"spec.data.name: image-classifier needs the data set images, not {data['name']}" in found
    assert refusals(model=MODEL, data=data, **clients(3, trainer="own:Net")) == []


def test_only_pretrained_models_have_adam_w():
    assert refusals(model=MODEL, data={"name": "images", "path": "a"}, training=ADAM_W) == []
    assert "AdamW" in refusals(training=ADAM_W)[0]
