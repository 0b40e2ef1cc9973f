"""Settings for PyTorch's loop are refused where another loop would ignore them."""

import pytest

from fedjob_operator._validation.parameters import builtin_problems
from fedjob_operator._validation.tables import table_problems
from tests.unit.operator.api_samples import spec
from tests.unit.operator.validation.test_privacy_rules import FLOWER, RECORDS, clients

TRAINING = {"mixedPrecision": "Float16", "gradientAccumulation": 4, "maxGradNorm": 1}
OWN = clients(3, trainer="own:Net")


def refusals(**fields):
    return [str(each) for each in builtin_problems(spec(training=TRAINING, **fields)) if "spec.training" in str(each)]


@pytest.mark.parametrize(
    ("fields", "cause"),
    [({}, "not for the model"), (clients(3, **FLOWER), "Flower"), (OWN | {"privacy": RECORDS}, "for records")],
)
def test_all_are_refused_with_the_cause(fields, cause):
    assert [cause in text for text in refusals(**fields)] == [True, True, True]


@pytest.mark.parametrize("fields", [OWN, {"model": {"name": "image-classifier", "parameters": {"base": "a/b"}}}])
def test_own_trainers_and_pretrained_models_take_them(fields):
    assert refusals(**fields) == []


@pytest.mark.parametrize(
    ("base_type", "precision", "remedies"),
    [
        ("BFloat16", None, []),
        ("BFloat16", "BFloat16", []),
        ("BFloat16", "Float16", ["remove it"]),
        ("Float16", None, ["set it to Float16"]),
        ("Float16", "Float16", []),
    ],
)
def test_the_precision_has_to_fit_a_base_of_16_bits(base_type, precision, remedies):
    model = {"name": "image-classifier", "parameters": {"base": "a/b", "lora": {"baseType": base_type}}}
    job = spec(model=model, data={"name": "images", "path": "scans"}, training={"mixedPrecision": precision})
    problems = [str(each) for each in table_problems(job) if "baseType" in str(each)]
    assert [text.rpartition("; ")[2] for text in problems] == remedies
