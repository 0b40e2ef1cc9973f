"""A party's masks for the queries of one attempt. No network.

A party joins with a signed fresh key, and the first query brings the roster of all keys.

No party may drop out, so masks between pairs are enough. Three rules keep an answer hidden. A key serves one roster. A
mask follows from the number and the content of its query, and serves one answer. And before its first answer, a party
stores a digest of the round's parties (the seal) and then refuses any others, so no second total can be read.
"""

import hashlib
import logging
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from fedjob_client._policy.outgoing import Proof
from fedjob_client._secure.folder import remedy_for_folder
from fedjob_client._secure.handshake import Handshake
from fedjob_client._tasks.machine import TrainerFailed
from fedjob_client.errors import ClientError, RefusedError
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.party_api import RosterTask
from fedjob_protocol._numerics.accumulator import Sums
from fedjob_protocol._privacy.identities import derived
from fedjob_protocol._privacy.masked_arrays import apply_masks
from fedjob_protocol._privacy.masks import Masks
from fedjob_protocol._privacy.secure_api import Ready, Roster, digest_of
from fedjob_protocol._steps.api import StepTask

PURPOSE: Final = "Queries"
"""The kind of these sums in a party's statement and list of seals, as ``Update`` is that of a round's sum."""

_log = logging.getLogger(__name__)


class QueryMasks:
    """Masks a party's answers with a fresh key: call `accept` once, and then `apply` for each query.

    Args:
        handshake: The party.
        check: Raises `Refusal` if a roster is not that of an approved analysis.
        task: The attempt.
        has_rows: For each client, whether it has rows. Only such an answer hides those of the others.
    """

    def __init__(
        self, handshake: Handshake, check: Callable[[RosterTask], None], task: StepTask, has_rows: Mapping[int, bool]
    ) -> None:
        assert task.masked_attempt is not None
        self._worker = handshake.worker
        self._check = check
        job = handshake.job
        self._party = job.party
        self._task = task
        self._key = X25519PrivateKey.generate()
        ready = Ready(
            context=job.context(PURPOSE, task.round, task.base, job.common(task).config),
            terms=job.terms(task.columns),
            attempt=task.masked_attempt,
            party=job.config.index,
            examples={client: int(has_any) for client, has_any in has_rows.items()},
            identity=job.party.identity.public,
            key=self._key.public_key().public_bytes_raw().hex(),
            tag="0" * 64,  # there is no input yet
            signature="0" * 128,  # a placeholder, which `signed` replaces
        )
        self.ready = job.party.identity.signed(ready)
        self.proof: Proof = {}
        """The protection of the answers, for the audit log."""
        self._roster: Roster = ()
        self._pair_masks: Masks | None = None
        self._last_number = 0

    async def accept(self, roster: Roster) -> TrainerFailed | None:
        """Check the roster and make its seal durable, or return why not."""
        try:
            await self._worker.run(partial(self._accept, roster))
        except (ClientError, Refusal) as error:
            _log.error("round %d: %s", self._task.round, error)
            reason = error.reason if isinstance(error, ClientError) else Reason.REFUSED_BY_SITE
            return TrainerFailed(reason=reason, message=str(error))
        except OSError as error:
            message = f"the party's state folder cannot be used: {error.strerror}; {remedy_for_folder(error)}"
            return TrainerFailed(reason=Reason.TRANSFER_FAILED, message=message)
        return None

    def _accept(self, roster: Roster) -> None:
        assert self._task.sum_name is not None
        expected_identities = self._task.queries.identities if self._task.queries else None
        if self._roster and self._roster != roster:
            raise _refused("this attempt has had another")
        identities = {entry.party: entry.identity for entry in roster}
        if not roster or identities != expected_identities:
            raise _refused("it has other parties or keys than the operator has named")
        self._check(RosterTask(job_uid=self._task.job_uid, sum=self._task.sum_name, roster=roster))
        peers = self._party.check(roster, self.ready, weights=None)
        masks = self._party.masks(self._key, seed=b"", roster=roster)
        _self_mask, *added_for_peers = masks.added  # only the masks between pairs are used
        parties = [(entry.identity, entry.examples) for entry in roster]
        seal = digest_of("parties", *parties)
        self._party.folder.keep_seal(PURPOSE, self._task.round, seal)
        self._roster = roster
        self._pair_masks = Masks(added=tuple(added_for_peers), subtracted=masks.subtracted)
        self.proof = {"masked": PURPOSE, "parties": len(roster), "seal": seal}
        if peers:
            self.proof["listed"] = [*peers]

    def apply(self, answer: Sums, number: int, query: bytes) -> None:
        """Mask an answer in place. ``query`` has the bytes that arrived.

        The answer ends with an extra zero. If that is zero in the total too, the masks have cancelled.
        """
        if self._pair_masks is None or number <= self._last_number:
            raise RefusedError(f"secureAggregation: query {number} has no roster, or has been answered")
        self._last_number = number
        label = f"query/{number}/{hashlib.sha256(query).hexdigest()}"
        added = tuple(derived(key, label) for key in self._pair_masks.added)
        subtracted = tuple(derived(key, label) for key in self._pair_masks.subtracted)
        apply_masks([answer], Masks(added=added, subtracted=subtracted))


def _refused(problem: str) -> RefusedError:
    return RefusedError(f"secureAggregation: the roster is refused: {problem}")
