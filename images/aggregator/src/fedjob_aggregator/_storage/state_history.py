"""Find the clients that have lost their state. A new process cannot know that, but the round log does.

A trainer may keep state between rounds, such as its optimizer's. With each update, its client reports since which round
it has that state (``stateSince``). A change of that number shows a loss, about which the operator warns.
"""

from collections.abc import Iterable

from fedjob_aggregator._storage.round_log import RoundLogFile
from fedjob_protocol.aggregator_api import Contribution, RoundRecord


class StateHistory:
    """The last ``stateSince`` of each client. It reads each line of the log once."""

    def __init__(self) -> None:
        self._since: dict[int, int] = {}
        self._next_round = 0

    def lost(self, log: RoundLogFile, contributors: Iterable[Contribution]) -> tuple[int, ...]:
        """Return the contributors of the next round whose state is not the one that they had in their last."""
        if self._next_round > log.last_round + 1:  # as a standby, this aggregator has removed rounds from its log
            self._since = {}
            self._next_round = 0
        # Until a client has reported a state, lines without one need no parsing. In most jobs, that is all of them.
        for record in log.records(self._next_round, lambda line: bool(self._since) or b'"stateSince"' in line):
            self._note(record)
            self._next_round = record.round + 1
        self._next_round = log.last_round + 1
        had_state = (item for item in contributors if item.client in self._since)
        return tuple(sorted(item.client for item in had_state if item.state_since != self._since[item.client]))

    def _note(self, record: RoundRecord) -> None:
        for item in record.contributors:
            if item.state_since is None:
                self._since.pop(item.client, None)
            else:
                self._since[item.client] = item.state_since
