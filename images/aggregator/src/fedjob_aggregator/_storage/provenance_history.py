"""Find the clients whose data or code has changed, or differs. A new pod cannot know that, but the round log does."""

from collections import Counter
from collections.abc import Iterable, Iterator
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
        self._data: dict[str, dict[int, str]] = {}
        self._code: dict[str, dict[int, str]] = {}
        """By scope and client."""
        self._new_data: dict[int, None] = {}
        self._new_code: dict[int, None] = {}
        """Clients in the order in which they were noticed."""

    def discrepancies(self, log: RoundLogFile, contributors: Iterable[Contribution]) -> dict[str, tuple[int, ...]]:
        """Return `RoundRecord.discrepancies` for the next round."""
        if self._next_round > log.last_round + 1:  # it was a standby, and has removed rounds
            self._forget()
        for record in log.records(self._next_round, lambda line: b'Fingerprint"' in line or b'"discrepancies"' in line):
            self._note_record(record)
        self._next_round = log.last_round + 1
        self._note_round(contributors)
        clients = {
            Discrepancy.DATA_CHANGED: self._new_data,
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
            if Notice.DATA_CHANGED in (item.notices or ()):
                self._new_data[item.client] = None

    def _note(self, client: int, own: Provenance) -> None:
        for fingerprint, first, changed in (
            (own.data_fingerprint, self._data, self._new_data),
            (own.trainer_fingerprint, self._code, self._new_code),
            (own.algorithm_fingerprint, self._code, self._new_code),
        ):
            if (
                fingerprint
                and first.setdefault(scope_of(fingerprint), {}).setdefault(client, fingerprint) != fingerprint
            ):
                changed[client] = None

    def _with_other_code(self) -> Iterator[int]:
        """Yield the clients that began with another version of a class than most did; without a majority, all."""
        for versions in self._code.values():
            counts = Counter(versions.values())
            if len(counts) > 1:
                yield from (client for client, version in versions.items() if 2 * counts[version] <= len(versions))
