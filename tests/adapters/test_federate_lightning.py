"""`script.federate` with the trainer of Lightning."""

import importlib
import math
from functools import partial
from pathlib import Path

import numpy as np
import pytest
import torch
from lightning.pytorch import callbacks, plugins
from torch.optim import lr_scheduler
from torch.utils.data import DataLoader, Dataset, SubsetRandomSampler

from fedjob_client import script
from fedjob_client.errors import ScriptFaultError, TrainerError
from tests.adapters.driven_scripts import OneClientJob, assert_restarts_change_nothing

pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")  # advice about workers

ROWS = torch.randn(14, 4, generator=torch.Generator().manual_seed(0))


@pytest.fixture(autouse=True)
def _own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


class Noisy(Dataset):
    def __len__(self):
        return 10

    def __getitem__(self, index):
        return ROWS[index] + 0.1 * torch.randn(4)


def shuffled(**settings):
    return DataLoader(Noisy(), 2, shuffle=True, **settings)


def in_order():
    return DataLoader(ROWS[:10], 2)


def by_epoch(optimizer, trainer):
    return {"scheduler": lr_scheduler.PolynomialLR(optimizer, trainer.max_epochs)}


def by_step(optimizer, trainer):
    return {"scheduler": lr_scheduler.PolynomialLR(optimizer, trainer.estimated_stepping_batches), "interval": "step"}


def on_plateau(optimizer, trainer):
    return {"scheduler": lr_scheduler.ReduceLROnPlateau(optimizer, "max", patience=0), "monitor": "val_loss"}


def halving(optimizer, trainer):
    return {"scheduler": lr_scheduler.ExponentialLR(optimizer, 0.5)}


def ending_early(optimizer, trainer):
    return {"scheduler": lr_scheduler.PolynomialLR(optimizer, 1)}


def fit(*, package="lightning.pytorch", loader=shuffled, schedule=by_epoch, manual=False, checkpoint=None, **settings):
    """Train on ten examples, in five batches."""
    library = importlib.import_module(package)
    seen = {"batches": 0}

    class Net(library.LightningModule):
        def __init__(self):
            super().__init__()
            self.layer = torch.nn.Linear(3, 1)
            self.automatic_optimization = not manual

        def training_step(self, batch, index):
            seen["batches"] += 1
            counters = self.current_epoch / self.trainer.max_epochs + 0.01 * (self.global_step + seen["batches"])
            loss = (self.layer(batch[:, :3]) - batch[:, 3:] - counters).square().mean()
            self.log("train_loss", loss, on_epoch=True, prog_bar=True)
            if manual:
                self.manual_backward(loss)
                self.optimizers().step()
                self.optimizers().zero_grad()
                return None
            return loss

        def validation_step(self, batch, index):
            self.log("val_loss", (self.layer(batch[:, :3]) - batch[:, 3:]).square().mean(), prog_bar=True)

        def configure_optimizers(self):
            optimizer = torch.optim.Adam(self.parameters(), 0.1)
            return [optimizer], [schedule(optimizer, self.trainer)]

    torch.manual_seed(0)
    trainer = library.Trainer(accelerator="cpu", **{"max_epochs": 6, "logger": False} | settings)
    script.federate(trainer, keep=[seen])
    trainer.fit(Net(), loader(), DataLoader(ROWS[10:], 3), ckpt_path=checkpoint)
    return trainer


@pytest.mark.parametrize("package", ["lightning.pytorch", "pytorch_lightning"])
def test_one_client_trains_and_evaluates_as_the_script_does_alone(package):
    own = partial(fit, package=package, loader=in_order, accumulate_grad_batches=2)
    job = OneClientJob().run(own, "t1 t2 e2 t3 t4 t5 t6 e6")
    alone = own()
    for name, value in alone.lightning_module.state_dict().items():
        np.testing.assert_allclose(job.models[6][name], value, rtol=1e-5, atol=1e-6)
    logged = {name: pytest.approx(value.item(), rel=1e-5) for name, value in alone.callback_metrics.items()}
    assert job.results[6].metrics["loss"] == logged["train_loss_epoch"]
    assert job.evaluations[6].metrics == {"loss": logged["val_loss"]}
    assert (job.results[6].num_examples, job.evaluations[6].num_examples) == (10, 4)


def with_scaler():
    """Use the scaler of a GPU. It starts so high that steps are skipped."""
    scaler = torch.amp.GradScaler("cpu", init_scale=2.0**18)
    fit(plugins=plugins.MixedPrecision("16-mixed", "cpu", scaler), callbacks=callbacks.TQDMProgressBar())


@pytest.mark.parametrize(
    ("training", "own"),
    [
        ({"epochs": 2}, partial(fit, loader=lambda: shuffled(generator=torch.Generator()), num_sanity_val_steps=0)),
        ({"local_steps": 4}, partial(fit, schedule=by_step, accumulate_grad_batches=2)),
        pytest.param({"local_steps": 2}, partial(fit, schedule=on_plateau), marks=pytest.mark.slow),
        pytest.param({}, partial(fit, manual=True), marks=pytest.mark.slow),
        pytest.param({}, with_scaler, marks=pytest.mark.slow),
        pytest.param(
            {}, partial(fit, loader=partial(shuffled, num_workers=1, persistent_workers=True)), marks=pytest.mark.slow
        ),
    ],
    ids=["generator", "steps", "plateau", "manual", "scaler", "workers"],
)
def test_a_restart_changes_nothing(training, own):
    assert_restarts_change_nothing(own, **training)


@pytest.mark.parametrize(
    ("settings", "rates", "message"),
    [
        ({"schedule": by_epoch}, [0.1, 0.1, 0.05], "raise max_epochs.*9 of 10 steps"),
        ({"schedule": by_step}, [0.1, 0.07, 0.04], "raise max_epochs.*9 of 10 steps"),
        ({"schedule": halving, "max_steps": 9}, [0.1, 0.1, 0.05], "raise max_steps.*9 of 9 steps"),
        ({"schedule": ending_early}, [0.1, 0.1], "not above 0 in any step of round 3"),
    ],
)
def test_the_schedule_continues_and_its_end_is_an_error(settings, rates, message):
    job = OneClientJob(local_steps=3)
    with pytest.raises(TrainerError, match=message):
        job.run(partial(fit, max_epochs=2, **settings), "t1 t2 t3 t4")
    assert [result.metrics["learning_rate"] for result in job.results.values()] == pytest.approx(rates)


@pytest.mark.parametrize(
    ("schedule", "rounds", "message"), [(by_epoch, 5, "raise max_epochs"), (ending_early, 4, "ends before round 2")]
)
def test_a_job_that_outlasts_the_schedule_is_refused_in_round_1(schedule, rounds, message):
    with pytest.raises(ScriptFaultError, match=message):
        OneClientJob().until(rounds).run(partial(fit, schedule=schedule, max_epochs=4), "t1")


@pytest.mark.parametrize("schedule", [by_epoch, by_step])
@pytest.mark.parametrize("steps", ["t1 t2 t3 t4", "s1 s2 t3 t4"])
def test_a_job_may_be_as_long_as_the_schedule(schedule, steps):
    own = partial(fit, schedule=schedule, max_epochs=4)
    assert OneClientJob().until(4).run(own, steps).outcome() == OneClientJob().run(own, steps).outcome()


@pytest.mark.parametrize(("schedule", "accumulation", "steps"), [(by_epoch, 1, 3), (by_step, 2, 2)])
def test_rounds_of_steps_train_as_the_script_does_alone(schedule, accumulation, steps):
    own = partial(fit, loader=in_order, schedule=schedule, accumulate_grad_batches=accumulation, max_epochs=steps)
    rounds = [f"t{number + 1}" for number in range(math.ceil(5 / accumulation))]
    job = OneClientJob(local_steps=steps).run(own, rounds[0]).run(own, " ".join(rounds[1:]))
    for name, value in own().lightning_module.state_dict().items():
        np.testing.assert_allclose(job.models[len(rounds)][name], value, rtol=1e-5, atol=1e-6)


@pytest.mark.parametrize("schedule", [by_epoch, by_step])
@pytest.mark.parametrize("steps", ["s1 s2 t3 t4", "t1 s2 t3 t4"])
def test_the_schedule_follows_the_round_of_the_job(schedule, steps):
    job = OneClientJob().run(partial(fit, schedule=schedule, max_epochs=5), steps)
    assert [job.results[number].metrics["learning_rate"] for number in (3, 4)] == pytest.approx([0.06, 0.04])


def test_only_the_examples_in_use_count():
    loader = partial(DataLoader, ROWS, 2, sampler=SubsetRandomSampler(range(5)))
    job = OneClientJob().run(partial(fit, loader=loader, limit_val_batches=1), "t1 e1")
    assert (job.results[1].num_examples, job.evaluations[1].num_examples) == (5, 3)


def test_a_client_logs_into_its_own_folder_and_writes_no_checkpoint():
    OneClientJob().run(partial(fit, logger=True), "t1")
    assert {file.parent for file in Path().rglob("*") if file.is_file()} == {Path("lightning_logs/sites-1/version_0")}


class Stopper(callbacks.Callback):
    def on_train_batch_end(self, trainer, *_):
        trainer.should_stop = True


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"callbacks": callbacks.EarlyStopping("val_loss")}, "EarlyStopping.*spec.stop"),
        ({"callbacks": callbacks.StochasticWeightAveraging(0.1)}, "would replace the global model"),
        ({"callbacks": Stopper()}, "asked to end the training"),
        ({"val_check_interval": {"hours": 1}}, "is a time"),
        ({"max_time": {"hours": 1}}, "max_time"),
        ({"devices": 2}, "processes is 2.*torchrunProcesses"),
        ({"strategy": "ddp_spawn"}, "spawns or forks"),
        ({"reload_dataloaders_every_n_epochs": 1}, "reload_dataloaders"),
        ({"loader": partial(DataLoader, ROWS, 20, drop_last=True)}, "no batch"),
    ],
)
def test_a_setting_that_cannot_work_is_refused(settings, message):
    job = OneClientJob(local_steps=2)
    with pytest.raises(TrainerError, match=message):
        job.run(partial(fit, **settings), "t1")
    assert not job.results


def test_resuming_from_a_checkpoint_is_refused():
    fit(max_epochs=1).save_checkpoint("old.ckpt")
    with pytest.raises(TrainerError, match="ckpt_path would resume one client"):
        OneClientJob().run(partial(fit, checkpoint="old.ckpt"), "t1")
