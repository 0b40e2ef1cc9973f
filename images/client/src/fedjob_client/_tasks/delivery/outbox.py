"""The results of some clients in one round: which are missing, which wait for their upload, which are delivered.

The delivery of a round keeps its books here. An update goes to the aggregator as a *single*, or within the partial sum
of several clients.

No I/O and no clock. Delivered results are kept for another attempt: all partial sums as one, and single updates within
a budget. A client whose result is gone, or cannot be taken out of a sum, trains again and gets the same bits.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final

from fedjob_client._tasks.delivery.partial_sum import PartialSum
from fedjob_client._training.encoding import EncodedUpdate, schema_of
from fedjob_protocol.aggregator_api import SumRule

SINGLES_BYTES: Final = 128 << 20
"""The budget for single updates that wait. Those that are delivered have a second one of the same size."""


class Outbox:
    """The results of one training of each client."""

    def __init__(self) -> None:
        self.missing: dict[int, None] = {}
        """Clients to train, in order."""
        self.singles: dict[int, EncodedUpdate] = {}
        """Results that wait for a request of their own."""
        self.open: PartialSum | None = None
        """The sum that takes further updates."""
        self.sealed: PartialSum | None = None
        """The sum that is being uploaded."""
        self._delivered_sum: PartialSum | None = None
        self._delivered: dict[int, EncodedUpdate] = {}
        self._rule: SumRule | None = None

    @property
    def is_full(self) -> bool:
        """True if the next training has to wait for uploads."""
        return len(self.singles) > 1 and _bytes(self.singles.values()) > SINGLES_BYTES

    def direct(self, clients: Collection[int], rule: SumRule | None) -> None:
        """Begin a delivery for some clients, in this order. Keep the updates that still serve.

        ``rule`` says how the aggregator weights and rounds updates. Without it, all go as singles.
        """
        sums = (self._delivered_sum, self.sealed, self.open)
        wanted = set(clients)
        self._rule = rule
        self._delivered_sum = None
        self.sealed = None
        self.open = None
        for kept in sums:
            if kept is None or kept.rule != rule:
                continue
            has_only_wanted_clients = kept.entries.keys() <= wanted
            if has_only_wanted_clients:
                self.sealed = kept.merge(self.sealed)

        updates = self._delivered | self.singles
        self._delivered = {}
        self.singles = {client: update for client, update in updates.items() if client in wanted}

        held = set(self.singles)
        if self.sealed is not None:
            held.update(self.sealed.entries)
        self.missing = dict.fromkeys(index for index in clients if index not in held)

    def add(self, client: int, update: EncodedUpdate) -> None:
        """Take a client's update, if it is still missing."""
        if client not in self.missing:
            return
        if self._rule is not None:
            target = self.open or PartialSum(schema_of(update), self._rule)
            try:
                is_added = target.add(client, update)
            except MemoryError:  # a part of the update may be in the sum
                self.open = None
                self.missing = self.missing | dict.fromkeys(target.entries)
                raise
            if is_added:
                self.open = target
                del self.missing[client]
                return
        self.singles[client] = update
        del self.missing[client]

    def add_stack(self, updates: Mapping[int, EncodedUpdate]) -> None:
        """Take those updates that the sum can add as one matrix. The others stay missing."""
        needed = {client: update for client, update in updates.items() if client in self.missing}
        if self._rule is None or not needed:
            return
        first = next(iter(needed.values()))
        target = self.open or PartialSum(schema_of(first), self._rule)
        added_clients = target.add_stack(needed)
        for client in added_clients:
            self.open = target
            del self.missing[client]

    def seal(self) -> PartialSum | None:
        """Return the sum to upload, which no longer changes."""
        if self.sealed is None:
            self.sealed = self.open
            self.open = None
        return self.sealed

    def sum_answered(self, settled: Collection[int]) -> None:
        """Record the aggregator's receipt of the sealed sum, which lists the clients whose results it has.

        If an earlier process of this host has delivered some of them, the sum does not count, and the rest train again.
        """
        assert self.sealed is not None
        sent = self.sealed
        self.sealed = None
        unsettled = [index for index in sent.entries if index not in settled]
        if not unsettled:
            self._delivered_sum = sent.merge(self._delivered_sum)
        if self.open is not None and any(index in settled for index in self.open.entries):
            unsettled += self.open.entries  # a client cannot be taken out of a sum, so the others train again
            self.open = None
        self.missing = dict.fromkeys(index for index in (*self.missing, *unsettled) if index not in settled)

    def single_answered(self, client: int) -> None:
        """Record that the aggregator has answered a single, and keep its update if there is room."""
        update = self.singles.pop(client)
        is_first = not self._delivered  # one is kept whatever its size, so a single client never trains again
        has_room = (len(self._delivered) + 1) * update.size <= SINGLES_BYTES
        if is_first or has_room:
            self._delivered[client] = update

    def drop_delivered(self) -> None:
        """Forget the results that are kept for another attempt, if they exceed the budget."""
        if _bytes(self._delivered.values()) > SINGLES_BYTES:
            self._delivered = {}
        if self._delivered_sum and self._delivered_sum.accumulator.sums.nbytes > SINGLES_BYTES:
            self._delivered_sum = None


def _bytes(updates: Iterable[EncodedUpdate]) -> int:
    return sum(update.size for update in updates)
