"""Look through the wrappers that a client puts around the job's trainer.

The *inner* trainer is the one that the job names: a built-in one, or the user's. It has up to two wrappers::

    TableTrainer -> Personal -> the inner trainer

`TableTrainer` holds data, such as a table, that the sites compare in a survey before round 1. It creates the rest of
the chain only when it is *prepared*, that is, told how rows become examples. `Personal` keeps the layers of
``model.exclude`` at the client. Code that has a `Loaded` job uses its properties ``table``, ``examples`` and ``inner``
instead of these functions.
"""

from typing import Any

from fedjob_client._scripts.trainer import ScriptTrainer
from fedjob_client._training.personal import Personal
from fedjob_client.trainer import Trainer
from fedjob_protocol._tables.preparation import Preparation
from fedjob_workloads._tables.site.example_trainer import ExampleTrainer
from fedjob_workloads._tables.site.trainer import TableTrainer


def table_of(trainer: Trainer | None) -> TableTrainer | None:
    """Return the wrapper that holds a table, images or texts; ``None`` if the trainer reads its data itself."""
    return trainer if isinstance(trainer, TableTrainer) else None


def examples_of(trainer: Trainer | None) -> ExampleTrainer | None:
    """Return the wrapper that holds the data set ``images`` or ``texts``; ``None`` for all other data."""
    return trainer if isinstance(trainer, ExampleTrainer) else None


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


def script_of(trainer: Trainer | None) -> ScriptTrainer | None:
    """Return the trainer that runs the job's script, if it has one. A script never has a table."""
    inner: object = trainer.inner if isinstance(trainer, Personal) else trainer
    return inner if isinstance(inner, ScriptTrainer) else None


def _without_table(trainer: Trainer) -> Trainer:
    table = table_of(trainer)
    return trainer if table is None else table.prepared
