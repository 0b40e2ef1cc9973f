"""Train once for a job, with the privacy that it has."""

from dataclasses import replace

from fedjob_client.local.encoding import EncodedUpdate
from fedjob_client.local.model_files import LoadedModel
from fedjob_client.local.training import TrainingProgress, train
from fedjob_client.tasks.trainer_thread import Loaded
from fedjob_client.trainer import Trainer
from fedjob_protocol.aggregator_api import TrainingReport
from fedjob_protocol.client_api import TrainTask


def train_for(
    job: Loaded, trainer: Trainer, base: LoadedModel, round_number: int, task: TrainTask, progress: TrainingProgress
) -> EncodedUpdate:
    """Train as `fedjob_client.local.training.train` does. In a private job, the report tells nothing about the data."""
    update = train(trainer, base, round_number, task, progress)
    if job.config.privacy is None:
        return update
    report = update.report
    return replace(update, report=TrainingReport(train_seconds=report.train_seconds, machine=report.machine))
