"""Commit only updates of clients that agree about their classes and their base, also with those of earlier rounds.

Two sites may number their classes differently, or fine-tune different frozen base models. Each update comes with a
signature of both (`Meaning`). They are compared before each commit, and the round's record keeps the distinct ones.
A *witness* is such a signature together with the first client that sent it.
"""

from collections.abc import Iterable

from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._records.model_signature import Meaning, Witness, disagreement, witnesses
from fedjob_protocol._records.site_names import site_level
from fedjob_protocol.aggregator_api import Contribution, RoundRecord
from fedjob_protocol.algorithms import AlgorithmError


class DisagreementError(AlgorithmError):
    """The mean of the updates would be wrong. The operator puts the names of the sites into the message."""

    reason = Reason.CLIENTS_DISAGREE


def agreed(last: RoundRecord | None, contributors: Iterable[Contribution]) -> tuple[Witness, ...] | None:
    """Return `RoundRecord.meanings` for the next round, or raise `DisagreementError`."""
    signatures: list[tuple[int, Meaning]] = []
    if last is not None and last.meanings:
        signatures = [(witness.client, witness) for witness in last.meanings]
    by_client = sorted(contributors, key=lambda update: update.client)
    signatures += [(update.client, update.meaning) for update in by_client if update.meaning]
    if message := disagreement(signatures, site_level):
        raise DisagreementError(message)
    return witnesses(signatures) or None
