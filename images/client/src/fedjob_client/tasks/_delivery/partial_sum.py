"""Fold the updates of a host's clients as the aggregator would, and encode their sum."""

import numpy as np

from fedjob_client.local._folding import clipping_of, fold_update, largest_of
from fedjob_client.local.encoding import EncodedUpdate, encoded_bytes
from fedjob_client.tasks.transfer import training_header
from fedjob_protocol.accumulator import Accumulator
from fedjob_protocol.aggregator_api import MAX_EXAMPLES, SumRule, TrainingReport
from fedjob_protocol.fixed_point import LARGEST, fitting
from fedjob_protocol.partial_sums import SUM_TYPE, SumEntries, SumEntry
from fedjob_protocol.tensors import TensorSchema


class PartialSum:
    """The exact sum of some updates of a model with these tensors."""

    def __init__(self, tensors: TensorSchema, rule: SumRule) -> None:
        self.rule = rule
        self.entries: dict[int, SumEntry] = {}
        self.accumulator = Accumulator(tensors)

    def add(self, client: int, update: EncodedUpdate) -> bool:
        """Add an update. Return ``False`` if it exceeds the sums, so that the aggregator has to judge it alone."""
        rule = self.rule
        most = min(fitting(rule.weight(update.examples), rule.participants, rule.scale_bits), LARGEST)
        if update.examples > MAX_EXAMPLES or largest_of(update) > most:
            return False
        factor, norm = clipping_of(update, rule)
        fold_update(self.accumulator, update, rule, factor)
        self.entries[client] = SumEntry(
            client=client,
            examples=update.examples,
            bytes=update.size,
            digest=update.digest,
            training=TrainingReport.model_validate_json(training_header(update.report)),
            clipped_norm=norm,
        )
        return True

    def merge(self, other: "PartialSum | None") -> "PartialSum":
        """Add a sum of other clients under the same rule; return this one."""
        if other is not None:
            self.accumulator.add(0, other.accumulator.sums)
            self.entries |= other.entries
        return self

    def encoded(self) -> EncodedUpdate:
        """Return the body of its upload, which refers to the sums."""
        sums = self.accumulator.sums.astype(SUM_TYPE, copy=False).view(np.uint8).data
        tail = SumEntries(entries=tuple(self.entries.values())).model_dump_json(by_alias=True).encode()
        return encoded_bytes(sums, memoryview(tail))
