"""The step and the loss of a running training."""

import math
import os

import pytest

from fedjob_client._instrumentation import step_meter
from fedjob_client._instrumentation.step_meter import StepMeter
from fedjob_client._models.softmax import SoftmaxRegression
from fedjob_client._scripts.step_pipe import PipedMeter, open_step_pipe, read_steps
from fedjob_client._training.training import TrainingProgress
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.trainer import TrainConfig
from tests.unit.client.builders import a_classification


def test_a_built_in_model_tells_each_step_with_the_mean_loss_of_its_epoch(monkeypatch):
    monkeypatch.setattr(step_meter, "LOSS_SECONDS", 0)
    meter = TrainingProgress()
    told = []
    trainer = BuiltinTrainer(SoftmaxRegression(), a_classification(examples=40))
    config = TrainConfig(
        round=1, epochs=2, batch_size=16, on_epoch=meter.on_epoch, check_cancelled=lambda: told.append(meter.loss)
    )
    update = trainer.train(trainer.init(0), config)
    assert (meter.step, meter.planned_steps, len(told)) == (6, 6, 6)
    assert told[-1] == pytest.approx(update.metrics["loss"])
    assert told[0] == pytest.approx(math.log(3), rel=0.3)


def test_a_loss_on_a_device_is_read_only_when_that_is_due(monkeypatch):
    class OnDevice:
        reads = 0

        def __float__(self):
            self.reads += 1
            return 6.0

    now = [0.0]
    monkeypatch.setattr(step_meter.time, "monotonic", lambda: now[0])
    meter = StepMeter()
    meter.on_epoch(0, {"loss": 1.0})
    loss = OnDevice()
    for step in range(1200):
        now[0] = step / 100
        meter.sample_loss(loss, 3)
    assert (loss.reads, meter.loss) == (2, 2.0)


@pytest.mark.parametrize("value", [math.nan, math.inf])
def test_a_loss_that_is_not_finite_replaces_the_last_one_with_none(value):
    meter = TrainingProgress()
    meter.on_epoch(1, {"train_loss": 0.5})
    assert meter.loss == 0.5
    meter.on_epoch(2, {"train_loss": value})
    assert meter.loss is None


def test_a_full_pipe_does_not_hold_a_script_up():
    reader, writer = open_step_pipe()
    try:
        theirs, ours = PipedMeter(descriptor=writer, planned_steps=9000), StepMeter()
        for _ in range(8000):
            theirs.count_step()
        read_steps(reader, ours)
        assert (0 < ours.step < 8000, ours.loss) == (True, None)
        theirs.take_metrics({"loss": 0.5})
        read_steps(reader, ours)
        assert (ours.step, ours.planned_steps, ours.loss) == (8000, 9000, 0.5)
    finally:
        os.close(reader)
        os.close(writer)
