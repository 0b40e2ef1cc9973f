"""A world whose workers share their clients, and a trainer without state for it."""

from collections import Counter
from typing import Any

import numpy as np

from fedjob_client.trainer import Update
from fedjob_operator._api.status import FederatedJobStatus
from tests.support.world.counting import SIZE
from tests.support.world.invariants import require
from tests.support.world.whole import WholeWorld


class Forgetting:
    """Adds 1 to ``counts``, and its seed to ``seeds``. The first three clients have most of the examples."""

    def __init__(self, context):
        self.index = context.index
        _ = context.data.partition  # the builders' jobs have one, and would fail if it were not read
        self.num_examples = 40 if self.index < 3 else 10

    def init(self, seed):
        return {name: np.zeros(SIZE, dtype=np.float32) for name in ("counts", "seeds")}

    def train(self, params, config):
        own = np.eye(SIZE, dtype=np.float32)[self.index]
        return Update(delta={"counts": own, "seeds": own * (config.seed % 100)}, num_examples=self.num_examples)

    def evaluate(self, params, config):
        return {"loss": float(self.index)}


class SharingWorld(WholeWorld):
    """Checks that a deal only ever loses workers, and counts the trainings."""

    def __init__(self, *arguments: Any, **rules: Any) -> None:
        super().__init__(*arguments, **rules)
        self.deals: dict[tuple[int, tuple[int, ...]], dict[int, tuple[int, ...]]] = {}
        """The last deal for each round and selection."""
        self.recalls = 0
        self.times_trained = Counter[tuple[int, int]]()

    def _written(self, before: FederatedJobStatus, after: FederatedJobStatus) -> None:
        super()._written(before, after)
        current = after.current_round
        if current is not None and current.guests is not None:
            deal = {guests.worker: guests.clients for guests in current.guests}
            earlier = self.deals.get((current.number, current.selected), deal)
            require(deal.items() <= earlier.items(), f"round {current.number} was dealt as {earlier}, then as {deal}")
            self.recalls += deal != earlier
            self.deals[current.number, current.selected] = deal

    def _train(self, job: Any, base: Any, number: int, *others: Any) -> Any:
        self.times_trained[number, job.config.index] += 1
        return super()._train(job, base, number, *others)
