"""The steps and losses that PyTorch's loops tell while they train."""

from functools import partial

import pytest
import torch

from fedjob_client import script
from fedjob_client._instrumentation import step_meter
from fedjob_client._instrumentation.step_meter import StepMeter
from fedjob_client.trainer import TrainConfig
from tests.adapters.driven_scripts import OneClientJob
from tests.adapters.test_federate_lightning import fit
from tests.adapters.test_federate_transformers import train
from tests.adapters.test_torch_steps import Net, flat, trained
from tests.unit.client.builders import a_context

pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")  # advice about workers


@pytest.fixture(autouse=True)
def _each_loss_is_read(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_DISABLE_TELEMETRY", True)
    monkeypatch.setattr(step_meter, "LOSS_SECONDS", 0)


class WithinEpochs(StepMeter):
    def on_epoch(self, epoch, metrics):
        pass


@pytest.mark.parametrize(
    ("settings", "steps"),
    [({}, 10), ({"optimizer": {"name": "Adam"}, "gradient_accumulation": 2}, 6), ({"local_steps": 7}, 7)],
)
def test_the_default_loop_tells_steps_and_loss_and_trains_the_same(settings, steps):
    meter = WithinEpochs()
    trainer = Net(a_context())
    config = TrainConfig(round=1, epochs=2, batch_size=5, on_epoch=meter.on_epoch, **settings)
    update = trainer.train(trainer.init(1), config)
    assert (meter.step, meter.planned_steps, meter.loss) == (steps, steps, update.metrics["loss"])
    assert flat(update).tobytes() == flat(trained(batch_size=5, **settings)).tobytes()


def test_a_script_s_two_optimizers_make_one_step_and_a_report_tells_the_loss():
    def own():
        model = torch.nn.Linear(2, 1)
        optimizers = [torch.optim.SGD([parameter], 0.1) for parameter in model.parameters()]
        for epoch in script.rounds(model, keep=optimizers):
            for _ in range(3):
                model(torch.ones(2)).sum().backward()
                for optimizer in optimizers:
                    optimizer.step()
            epoch.report(8, {"loss": torch.tensor(0.5)})

    meter = OneClientJob().run(own, "t1 t2").meters[2]
    assert (meter.step, meter.planned_steps, meter.loss) == (3, None, 0.5)


@pytest.mark.parametrize(
    "own",
    [partial(fit, accumulate_grad_batches=2), partial(train, gradient_accumulation_steps=2, logging_steps=500)],
    ids=["Lightning", "transformers"],
)
def test_a_federated_trainer_tells_steps_and_the_mean_loss_of_the_round(own):
    job = OneClientJob(epochs=2).run(own, "t1 t2")
    meter = job.meters[2]
    assert (meter.step, meter.planned_steps) == (6, 6)
    assert meter.loss == pytest.approx(job.results[2].metrics["loss"], rel=1e-3)
