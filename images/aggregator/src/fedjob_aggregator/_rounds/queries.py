"""The progress of the queries within one attempt at a round, as a part of the state machine's state.

All parties join, answer query after query, and then upload the *closing answer*, as in a round without queries.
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
    """The identifier of its process, which changes when it restarts."""
    ready: Ready | None = None
    """The party's signed statement with its key for masks, if the round is a secure sum."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Queries:
    """Progress of the parties, by the index of their first client."""

    parties: Mapping[int, Respondent] = field(default_factory=dict)
    number: int = 0
    """The current query, from 1; 0 while the parties join."""
    values: int | None = 0
    """The number of values in an answer to the current query, or ``None`` once the queries have ended."""
    answered: frozenset[int] = frozenset()
    """The parties that have answered the current query, or that have joined before the first one."""
    is_computing: bool = False
    """True while all parties wait for the aggregator to compute the next query."""
    restarted: int | None = None
    """The party whose restart has ended the attempt."""

    @property
    def have_ended(self) -> bool:
        """True if closing answers count."""
        return self.values is None

    @property
    def roster(self) -> tuple[Ready, ...]:
        """The statements of the parties of a secure sum, in order."""
        statements = [self.parties[party].ready for party in sorted(self.parties)]
        return tuple(ready for ready in statements if ready is not None)

    @property
    def waiting_clients(self) -> set[int]:
        """The clients that have done their part, and wait for the next query."""
        return {client for party in self.answered for client in self.parties[party].clients}

    def answer_bytes(self, *, is_masked: bool) -> int:
        """Return the length of an answer to the current query."""
        num_values = self.values or 0
        if is_masked:
            num_values += 1  # each party appends a masked zero; these add up to 0 if the masks have cancelled
        return VALUE_BYTES * num_values
