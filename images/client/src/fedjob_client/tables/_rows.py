"""A site's training rows, as an algorithm sees them."""

from collections.abc import Mapping
from typing import Any

from fedjob_client.tables.trainer import TableTrainer


class PreparedRows:
    """The rows of a prepared trainer."""

    def __init__(self, trainer: TableTrainer) -> None:
        assert trainer.dataset is not None
        self._trainer, self._split = trainer, trainer.dataset.train

    def __len__(self) -> int:
        return len(self._split)

    def derivatives(self, model: Mapping[str, Any]) -> Mapping[str, Any]:
        """Return loss, score and information of the job's regression."""
        return self._trainer.derivatives(model)
