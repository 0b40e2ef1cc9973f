"""Look through the wrappers that a client puts around the job's trainer.

The *inner* trainer is the one that the job names: a built-in one, or the user's. It has up to two wrappers::

    SurveyedTrainer -> Personal -> the inner trainer

`SurveyedTrainer` holds data, such as a table, that the sites compare in a survey before round 1. It creates the rest of
the chain only when it is *prepared*, that is, told how rows become examples. `Personal` keeps the layers of
``model.exclude`` at the client. Code that has a `Loaded` job uses its properties ``table`` and ``inner``
instead of these functions.
"""

from typing import Any

from fedjob_client._scripts.trainer import ScriptTrainer
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.personal import Personal
from fedjob_client._training.surveyed import SurveyedTrainer
from fedjob_client.errors import ArchitectureError
from fedjob_client.trainer import Trainer
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import TABLE


def table_of(trainer: Trainer | None) -> SurveyedTrainer | None:
    """Return the wrapper that holds a table, images or texts; ``None`` if the trainer reads its data itself."""
    return trainer if isinstance(trainer, SurveyedTrainer) else None


def current_preparation(trainer: Trainer | None) -> Preparation | None:
    """Return how a table's rows become examples; ``None`` before the survey, or without a table."""
    table = table_of(trainer)
    return None if table is None else table.preparation


def is_prepared(trainer: Trainer) -> bool:
    """Return whether the inner trainer exists. That of a table does not before the survey."""
    table = table_of(trainer)
    return table is None or table.preparation is not None


def personal_of(trainer: Trainer) -> Personal | None:
    """Return the wrapper for personal layers, if there is one; raise `DataError` unless `is_prepared`."""
    trainer = _without_table(trainer)
    return trainer if isinstance(trainer, Personal) else None


def inner_trainer(trainer: Trainer) -> Any:
    """Return the trainer that the job names, without any wrapper; raise `DataError` unless `is_prepared`."""
    trainer = _without_table(trainer)
    return trainer.inner if isinstance(trainer, Personal) else trainer


def inner_if_prepared(trainer: Trainer) -> Any:
    """Return the `inner_trainer`; ``None`` while it waits for the survey."""
    return inner_trainer(trainer) if is_prepared(trainer) else None


def script_of(trainer: Trainer | None) -> ScriptTrainer | None:
    """Return the trainer that runs the job's script, if it has one. A script never has a table."""
    inner: object = trainer.inner if isinstance(trainer, Personal) else trainer
    return inner if isinstance(inner, ScriptTrainer) else None


def prepare(trainer: Trainer, preparation: Preparation | None) -> None:
    """Make a trainer ready for a model; raise `ArchitectureError` if only one of the two is for tables."""
    if isinstance(trainer, SurveyedTrainer):
        if preparation is None:
            name = trainer.config.data.name
            unknown = "columns" if name == TABLE else "classes"
            raise ArchitectureError(f"the model was not trained on the data set {name}, so its {unknown} are not known")
        trainer.prepare(preparation)
    elif preparation is not None:
        name = preparation.design.data_set or TABLE
        raise ArchitectureError(f"the model was trained on the data set {name}, but this client has another one")


def first_preparation(
    trainer: Trainer, checkpoint: LoadedModel | None, surveyed: Preparation | None
) -> Preparation | None:
    """Return the preparation of the initial model. A job that starts from a checkpoint keeps its encoding of rows."""
    if checkpoint is None:
        return surveyed
    table = table_of(trainer)
    if table is None or checkpoint.preparation is None or surveyed is None:
        return checkpoint.preparation
    return table.continued(checkpoint.preparation, surveyed)


def _without_table(trainer: Trainer) -> Trainer:
    table = table_of(trainer)
    return trainer if table is None else table.prepared
