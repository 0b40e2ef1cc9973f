"""Whole jobs on the device."""

from tests.device.conftest import DEVICE
from tests.device.jobs import gpu_job
from tests.support.packings import completed


def test_a_trainer_computes_on_the_device(tmp_path, witness):
    completed(gpu_job(tmp_path, {"trainer": "trainers:Dense"}), "run")
    assert witness.types() == {DEVICE}
    assert witness.processes() == 2
