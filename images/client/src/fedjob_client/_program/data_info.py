"""Describe a client's data to the operator."""

from typing import Any

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._tables.trainer import TableTrainer
from fedjob_client._training.training import announced_examples
from fedjob_client.builtin import BuiltinTrainer
from fedjob_protocol.config import Role


def data_info(loaded: Loaded) -> dict[str, Any]:
    """Return the fields of `ClientInfo` that describe a client's data."""
    trainer = loaded.trainer
    config = loaded.config
    order = loaded.context.column_order
    columns = {"columns": order.told(hides_names=loaded.context.disclosure is None)} if order else {}
    if columns and config.privacy is not None:  # the reader's guesses tell about the cells
        columns["columns"] = columns["columns"].model_copy(update={"notes": ()})
    meaning = {} if config.role is Role.SERVER else {"meaning": loaded.meaning.announced(trainer)}
    if config.role is not Role.TRAINER:
        return columns | meaning
    found: dict[str, Any] = {"examples": announced_examples(trainer), "has_table": isinstance(trainer, TableTrainer)}
    if config.data.partition is not None and config.privacy is None and isinstance(trainer, BuiltinTrainer):
        found["labels"] = trainer.label_counts  # never of a client's own data
    return found | columns | meaning
