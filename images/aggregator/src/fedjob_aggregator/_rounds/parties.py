"""The progress of a secure sum within one attempt at a round, as a part of the state machine's state.

A party first states that it is ready. The parties that are ready when the round closes are the roster. Each then
uploads its masked input, and at last the operator brings the seeds that unmask the total.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from fedjob_protocol._privacy.secure_api import Ready
from fedjob_protocol.aggregator_api import Contribution, Participant, TrainingReport

NO_DIGEST: Final = "xxh3-128:" + "0" * 32
"""The placeholder in a record for a digest with which guesses about an update could be tested."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Parties:
    """Progress of the parties, by their index."""

    least: int
    """The fewest parties with examples that the roster needs."""
    ready: Mapping[int, Ready] = field(default_factory=dict)
    """The signed statements, each with the number of examples by client."""
    offered: Mapping[int, str] = field(default_factory=dict)
    """Digests of the masked inputs that are added, or being added."""
    added: frozenset[int] = frozenset()
    seeds: tuple[str, ...] = field(default=(), repr=False)

    @property
    def roster(self) -> tuple[Ready, ...]:
        """The parties that are ready, in order."""
        return tuple(self.ready[party] for party in sorted(self.ready))

    @property
    def covering(self) -> int:
        """The number of parties that have examples."""
        return sum(ready.has_examples for ready in self.ready.values())

    @property
    def empty_clients(self) -> list[int]:
        """The clients of the parties that have no examples."""
        return [client for ready in self.roster if not ready.has_examples for client in ready.examples]

    @property
    def missing_clients(self) -> list[int]:
        """The clients of the parties whose masked input has not arrived."""
        return [client for party, ready in self.ready.items() if party not in self.offered for client in ready.examples]


def announced(
    ready: Ready, participants: Mapping[int, Participant], seconds: float, reports: Mapping[int, TrainingReport]
) -> dict[int, Contribution]:
    """Return the records of a party's clients, before its input has arrived."""
    contributions = {}
    for client, examples in ready.examples.items():
        training = dict(reports[client]) if client in reports else {}
        training["spending"] = ready.spending
        contributions[client] = Contribution(
            client=client,
            name=participants[client].name,
            examples=examples,
            bytes=0,
            digest=NO_DIGEST,
            received_seconds=seconds,
            transfer_seconds=0.0,
            **training,
        )
    return contributions
