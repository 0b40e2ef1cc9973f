"""Find the clients whose data or code has changed, or differs. A new pod cannot know that, but the round log does.

With each update, a client reports *fingerprints*: hashes of its data, its trainer and its algorithm. Only fingerprints
of the same *scope*, such as one class, can be compared. Each commit stores the findings in the round's record.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from itertools import islice

from fedjob_aggregator._storage.round_log import RoundLogFile
from fedjob_protocol._records.provenance import MAX_LISTED, Discrepancy, Provenance, scope_of
from fedjob_protocol.aggregator_api import Contribution, Notice, RoundRecord


class ProvenanceHistory:
    """The first fingerprints of each client. It reads each line of the log once."""

    def __init__(self) -> None:
        self._forget()

    def _forget(self) -> None:
        self._next_round = 0
        # The first fingerprints, by scope and client.
        self._data: dict[str, dict[int, str]] = {}
        self._code: dict[str, dict[int, str]] = {}
        # Ordered sets of the clients whose fingerprints have changed since.
        self._new_data: dict[int, None] = {}
        self._new_code: dict[int, None] = {}
        self._edited: dict[int, None] = {}
        """The clients whose files have changed after they were read."""
        self._latest: dict[tuple[int, str], str] = {}
        """The newest fingerprints, by client and scope."""
        self._changed_in: int | None = None

    @property
    def has_new_inputs(self) -> bool:
        """True if a contributor in the last call of `discrepancies` had other data or code than the time before."""
        return self._changed_in == self._next_round

    @property
    def with_other_data(self) -> Collection[int]:
        """The clients that have started again with other data, as of the last call of `discrepancies`."""
        return self._new_data

    def discrepancies(self, log: RoundLogFile, contributors: Iterable[Contribution]) -> dict[str, tuple[int, ...]]:
        """Return the clients with each kind of discrepancy, for the record of the next round."""
        if self._next_round > log.last_round + 1:  # as a standby, this aggregator has removed rounds from its log
            self._forget()
        for record in log.records(self._next_round, _mentions_provenance):
            self._note_record(record)
        self._next_round = log.last_round + 1
        self._note_round(contributors)
        clients = {
            Discrepancy.DATA_CHANGED: self._new_data | self._edited,
            Discrepancy.CODE_CHANGED: self._new_code,
            Discrepancy.CODE_DIFFERS: dict.fromkeys(self._with_other_code()),
        }
        return {kind.value: tuple(sorted(islice(indices, MAX_LISTED))) for kind, indices in clients.items() if indices}

    def _note_record(self, record: RoundRecord) -> None:
        for surveyed in record.provenance or ():
            for client in surveyed.clients:
                self._note(client, surveyed)
        self._note_round(record.contributors)

    def _note_round(self, contributors: Iterable[Contribution]) -> None:
        for item in sorted(contributors, key=lambda item: item.client):
            self._note(item.client, item)
            if Notice.DATA_CHANGED in (item.notices or ()) and item.client not in self._edited:
                self._edited[item.client] = None
                self._changed_in = self._next_round

    def _note(self, client: int, reported: Provenance) -> None:
        """Remember a client's first fingerprints, and mark it if later ones differ."""
        for fingerprint, first_by_scope, changed_clients in (
            (reported.data_fingerprint, self._data, self._new_data),
            (reported.trainer_fingerprint, self._code, self._new_code),
            (reported.algorithm_fingerprint, self._code, self._new_code),
        ):
            if not fingerprint:
                continue
            first_by_client = first_by_scope.setdefault(scope_of(fingerprint), {})
            first_fingerprint = first_by_client.setdefault(client, fingerprint)
            if fingerprint != first_fingerprint:
                changed_clients[client] = None
            if self._latest.get((client, scope_of(fingerprint)), fingerprint) != fingerprint:
                self._changed_in = self._next_round
            self._latest[client, scope_of(fingerprint)] = fingerprint

    def _with_other_code(self) -> Iterator[int]:
        """Yield the clients that began with another version of a class than most did; without a majority, all."""
        for versions in self._code.values():
            counts = Counter(versions.values())
            if len(counts) > 1:
                yield from (client for client, version in versions.items() if 2 * counts[version] <= len(versions))


def _mentions_provenance(line: bytes) -> bool:
    """Return whether a line of the log is worth parsing, because it has a field such as ``dataFingerprint``."""
    return b'Fingerprint"' in line or b'"discrepancies"' in line
