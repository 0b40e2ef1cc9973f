"""Tell on which device a client trains, and why it is not a GPU."""

from typing import Final, Literal, TypeAlias

from fedjob_client.builtin import WEIGHTS_NEED_CPU, make_model
from fedjob_client.cuda.choice import expected_problem, simple_problem
from fedjob_client.local.training import trainer_backend
from fedjob_client.tables.trainer import TableTrainer
from fedjob_client.trainer import Trainer
from fedjob_protocol._models import model_traits
from fedjob_protocol.config import ClientConfig, Device, Role

Placement: TypeAlias = tuple[Literal["cpu", "gpu"], str | None]
"""The backend, and the reason if it is the CPU although ``device`` allows a GPU."""

UNTOLD: Final = 'the trainer does not say that it uses a GPU; if it does, give it the attribute backend = "gpu"'


def lab_placement(device: Device) -> Placement:
    """Return the placement of simple trainings."""
    return ("cpu", None) if device is Device.CPU else _placed(simple_problem(device))


def job_placement(config: ClientConfig, trainer: Trainer) -> Placement:
    """Return the placement of a trainer; before the survey of a table, the expected one."""
    if config.device is Device.CPU:
        return trainer_backend(trainer), None
    if not config.traits.trains:
        return "cpu", f"the strategy {config.site_algorithm.name} runs on the CPU only"
    if _uses_numpy(config) and config.role is not Role.TRAINER:
        return "cpu", "built-in models evaluate and predict on the CPU only"
    if isinstance(trainer, TableTrainer) and trainer.preparation is None:
        return _placed(_before_survey(config, trainer))
    if trainer_backend(trainer) == "gpu":
        return "gpu", None
    return "cpu", str(getattr(trainer, "device_problem", None) or UNTOLD)


def _uses_numpy(config: ClientConfig) -> bool:
    return config.trainer is None and not model_traits(config.model.name).data_set


def _before_survey(config: ClientConfig, trainer: TableTrainer) -> str | None:
    if not _uses_numpy(config):
        return expected_problem(None)
    if trainer.site.design.class_weights or trainer.site.design.is_balanced:
        return WEIGHTS_NEED_CPU
    return expected_problem(make_model(config.model.name, config.model.parameters))


def _placed(problem: str | None) -> Placement:
    return "gpu" if problem is None else "cpu", problem
