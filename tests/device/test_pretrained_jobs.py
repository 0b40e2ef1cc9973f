"""Whole jobs that fine-tune a pretrained model on the device."""

import pytest

from tests.adapters.test_pretrained_jobs import labelled_texts, pictures, prompts
from tests.device.conftest import DEVICE
from tests.device.jobs import assert_learned_on_gpu, gpu_job, warnings_of
from tests.support.packings import completed

PRELOADED = ("transformers.modeling_utils", "transformers.processing_utils", "peft", "timm")
HALVED = {"lora": {"baseType": "Float16"}}  # every card has this type


@pytest.mark.parametrize(
    ("write", "parameters", "precision"),
    [(pictures, HALVED, "Float16"), (labelled_texts, {}, None), (prompts, HALVED, "Float16")],
)
def test_a_pretrained_model_learns_on_a_host(tmp_path, witness, write, parameters, precision):
    model, data = write(tmp_path)
    model["parameters"] |= parameters
    training = {"batchSize": 16, "learningRate": 0.01, "optimizer": {"name": "Adam"}, "maxGradNorm": 1}
    spec = {
        "model": model,
        "data": data | {"partition": {"scheme": "IID"}},
        "training": training | {"mixedPrecision": precision},
    }
    run = completed(gpu_job(tmp_path, {"clientsPerPod": 2}, **spec), "run")
    assert witness.types() == {DEVICE}
    assert_learned_on_gpu(run)
    assert {"NotDeterministic", "SettingIgnored"}.isdisjoint(warnings_of(run))
