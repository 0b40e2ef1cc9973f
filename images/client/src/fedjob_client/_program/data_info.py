"""Describe a client's data in its answer to ``/v1/info``, from which the operator compares and weights the clients."""

from typing import Any, Final

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._training.training import announced_examples
from fedjob_client._training.wrappers import table_of
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.trainer import Trainer
from fedjob_protocol.config import Role

_MIN_COMPARED_EXAMPLES: Final = 10
"""Fewer examples of two clients may be equal by chance."""


def data_info(loaded: Loaded) -> dict[str, Any]:
    """Return the fields of `ClientInfo` that describe a client's data."""
    trainer = loaded.trainer
    config = loaded.config
    fields: dict[str, Any] = {}
    if order := loaded.context.column_order:  # only the data set csv has one
        allows_statistics = loaded.context.disclosure is not None
        columns = order.told(hides_names=not allows_statistics)
        if config.privacy is not None:  # the notes have guesses about the file, which tell about its cells
            columns = columns.model_copy(update={"notes": ()})
        fields["columns"] = columns
    if config.role is not Role.SERVER:
        fields["meaning"] = loaded.meaning.announced(trainer)  # its numbering of classes, and its pretrained weights
    if config.role is not Role.TRAINER:
        return fields
    fields["examples"] = announced_examples(trainer)
    table = table_of(trainer)
    is_simulated = config.data.partition is not None  # the labels of a client's own data are never counted here
    digest = loaded.provenance.rows_digest(config)
    fields["rows_digest"] = digest if digest and _has_comparable_rows(trainer) else None
    fields["has_table"] = table is not None
    if is_simulated and config.privacy is None and isinstance(trainer, BuiltinTrainer):
        fields["labels"] = trainer.label_counts
    return fields


def _has_comparable_rows(trainer: Trainer) -> bool:
    if (table := table_of(trainer)) is not None:
        return table.has_comparable_rows(at_least=_MIN_COMPARED_EXAMPLES)
    return announced_examples(trainer) not in range(_MIN_COMPARED_EXAMPLES)
