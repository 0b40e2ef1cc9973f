"""The queries of an attempt. Pure; `fedjob_aggregator._rounds.machine` moves them on.

All parties join, and then answer query after query. A party stays one run of one process from its joining to its
closing answer, so all its answers are of the same rows. If it restarts, the attempt ends.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from fedjob_protocol._messages.query_api import VALUE_BYTES
from fedjob_protocol._privacy.secure_api import Ready


@dataclass(frozen=True, slots=True, kw_only=True)
class Respondent:
    """A party that has joined."""

    clients: frozenset[int]
    session: str
    ready: Ready | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Queries:
    """Progress of the parties, by the index of their first client."""

    parties: Mapping[int, Respondent] = field(default_factory=dict)
    number: int = 0
    """The current query, from 1; 0 while the parties join."""
    values: int | None = 0
    """In an answer to it; ``None`` once the queries have ended."""
    answered: frozenset[int] = frozenset()
    """The parties whose message with that number has arrived."""
    is_computing: bool = False
    """True from the last of these messages to the next query."""
    restarted: int | None = None
    """The party whose restart has ended the attempt."""

    @property
    def have_ended(self) -> bool:
        """True if closing answers count."""
        return self.values is None

    @property
    def roster(self) -> tuple[Ready, ...]:
        """The statements of the parties of a secure sum, in order."""
        return tuple(ready for party in sorted(self.parties) if (ready := self.parties[party].ready))

    @property
    def waiting_clients(self) -> set[int]:
        """The clients that have done their part, and wait for the next query."""
        return {client for party in self.answered for client in self.parties[party].clients}

    def answer_bytes(self, *, is_masked: bool) -> int:
        """Return the length of an answer to the current query."""
        return VALUE_BYTES * ((self.values or 0) + is_masked)
