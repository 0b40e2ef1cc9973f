"""Whole jobs that fine-tune a pretrained model on the device."""

import os
from contextlib import suppress

import psutil
import pytest

from tests.adapters.test_pretrained_jobs import labelled_texts, pictures, prompts
from tests.device.conftest import DEVICE
from tests.device.jobs import assert_learned_on_gpu, gpu_job, warnings_of
from tests.support.packings import completed
from tests.support.runs import assert_gone, live_run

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
    assert "NotDeterministic" not in warnings_of(run)


@pytest.mark.slow
@pytest.mark.cold  # a forked program would not inherit the choice of cores
def test_a_job_keeps_its_digest_with_workers_and_a_kill(tmp_path):
    model, data = pictures(tmp_path)
    file = gpu_job(tmp_path, {"replicas": 1}, model=model, data=data, training={"batchSize": 4}, rounds=3)
    cores = os.sched_getaffinity(0)
    if len(cores) < 2:
        pytest.skip("a client with one core starts no worker")
    os.sched_setaffinity(0, {min(cores)})
    try:
        with live_run(file, tmp_path / "plain") as plain:
            assert plain.finish(240) == 0, plain.output
    finally:
        os.sched_setaffinity(0, cores)

    def workers():
        family = killed.children()
        with suppress(psutil.Error):
            return [each for each in family if each.name() == "pt_data_worker"]

    with live_run(file, tmp_path / "killed") as killed:
        worker, *_ = killed.wait_until(workers, "a worker", 240)
        worker.parent().kill()
        assert_gone([worker])
        assert killed.finish(240) == 0, killed.output
    assert killed.folder.digests() == plain.folder.digests()
