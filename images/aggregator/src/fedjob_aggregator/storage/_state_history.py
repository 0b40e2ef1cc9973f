"""Find the clients that have lost their state. A new process cannot know that, but the round log does."""

from collections.abc import Iterable
from typing import Final

from fedjob_aggregator.storage.round_log import RoundLogFile
from fedjob_protocol.aggregator_api import Contribution, RoundRecord

PAGE_ROUNDS: Final = 1000


class StateHistory:
    """The last ``stateSince`` of each client. It reads each line of the log once."""

    def __init__(self) -> None:
        self._since: dict[int, int] = {}
        self._next_round = 0

    def lost(self, log: RoundLogFile, contributors: Iterable[Contribution]) -> tuple[int, ...]:
        """Return the contributors of the next round whose state is not the one that they had in their last."""
        if self._next_round > log.last_round + 1:  # it was a standby, and has removed rounds
            self._since, self._next_round = {}, 0
        while lines := log.page(self._next_round, PAGE_ROUNDS)[0]:
            for line in lines:
                if self._since or b'"stateSince"' in line:  # most jobs have none, and parse nothing
                    self._note(RoundRecord.model_validate_json(line))
            self._next_round += len(lines)
        had_state = (item for item in contributors if item.client in self._since)
        return tuple(sorted(item.client for item in had_state if item.state_since != self._since[item.client]))

    def _note(self, record: RoundRecord) -> None:
        for item in record.contributors:
            if item.state_since is None:
                self._since.pop(item.client, None)
            else:
                self._since[item.client] = item.state_since
