"""Add up the updates of a host's clients as the aggregator would, so that one upload replaces many.

Each update is clipped, rounded to integers and multiplied by its weight, as the aggregator's `SumRule` says. Sums of
integers do not depend on their grouping, so the model is the same as with single uploads. The upload has the sums as
64-bit integers, followed by JSON with an *entry* for each client.
"""

from collections.abc import Mapping
from itertools import compress

import numpy as np

from fedjob_client._tasks.transfer.aggregator import training_header
from fedjob_client._training.encoding import EncodedUpdate, encoded_bytes
from fedjob_client._training.folding import clip_rows, clipping_of, fold_update, largest_of, stacked, sum_of_rows
from fedjob_protocol._messages.partial_sums import SUM_TYPE, SumEntries, SumEntry
from fedjob_protocol._numerics.accumulator import Accumulator
from fedjob_protocol._numerics.fixed_point import LARGEST, fitting
from fedjob_protocol._numerics.tensors import TensorSchema
from fedjob_protocol.aggregator_api import MAX_EXAMPLES, SumRule, TrainingReport


class PartialSum:
    """The exact sum of some updates of a model with these tensors."""

    def __init__(self, tensors: TensorSchema, rule: SumRule) -> None:
        self.rule = rule
        self.entries: dict[int, SumEntry] = {}
        self.accumulator = Accumulator(tensors)

    def add(self, client: int, update: EncodedUpdate) -> bool:
        """Add an update. Return ``False`` if it could overflow the sums; it then has to be uploaded alone."""
        if not self._fits(update.examples, largest_of(update)):
            return False
        clip_factor, clipped_norm = clipping_of(update, self.rule)
        fold_update(self.accumulator, update, self.rule, clip_factor)
        self.entries[client] = _entry(client, update, clipped_norm)
        return True

    def add_stack(self, updates: Mapping[int, EncodedUpdate]) -> list[int]:
        """Do as `add` for small updates at once, and return the clients that it has added. An error adds none."""
        rows = stacked(list(updates.values()))  # shape (clients, values)
        if rows is None:  # they are too large, or have different tensors
            return []
        largest = np.maximum(rows.max(axis=1), -rows.min(axis=1)).tolist()
        fits = [self._fits(update.examples, value) for update, value in zip(updates.values(), largest, strict=True)]
        clients = list(compress(updates, fits))
        if not all(fits):  # selecting copies the rows
            rows = rows[fits]
        clipped_norms = clip_rows(rows, self.rule)  # it scales the rows in place
        entries = dict(self.entries)
        for client, norm in zip(clients, clipped_norms, strict=True):
            entries[client] = _entry(client, updates[client], norm)
        weights = [self.rule.weight(updates[client].examples) for client in clients]
        self.accumulator.add(0, sum_of_rows(rows, weights, self.rule))
        self.entries = entries
        return clients

    def _fits(self, examples: int, largest: float) -> bool:
        """Return whether an update's largest value stays within one participant's share of the integers."""
        rule = self.rule
        share = fitting(rule.weight(examples), rule.participants, rule.scale_bits)
        return examples <= MAX_EXAMPLES and largest <= min(share, LARGEST)  # false for NaN

    def merge(self, other: "PartialSum | None") -> "PartialSum":
        """Add a sum of other clients under the same rule; return this one."""
        if other is not None:
            self.accumulator.add(0, other.accumulator.sums)
            self.entries |= other.entries
        return self

    def encoded(self) -> EncodedUpdate:
        """Return the body of the upload. It shares the memory of the sums, which must not change meanwhile."""
        sums = self.accumulator.sums.astype(SUM_TYPE, copy=False).view(np.uint8).data
        tail = SumEntries(entries=tuple(self.entries.values())).model_dump_json(by_alias=True).encode()
        return encoded_bytes(sums, memoryview(tail))


def _entry(client: int, update: EncodedUpdate, norm: float | None) -> SumEntry:
    shortened_report = training_header(update.report)  # as it would fit into the header of a single upload
    return SumEntry(
        client=client,
        examples=update.examples,
        bytes=update.size,
        digest=update.digest,
        training=TrainingReport.model_validate_json(shortened_report),
        clipped_norm=norm,
    )
