"""Find the clients that have lost their state. A new process cannot know that, but the round log does.

A trainer may keep state between rounds, such as its optimizer's. With each update, its client reports since which round
it has that state, and which rounds have changed it last. The first shows a loss, and the others an old backup.
"""

from collections.abc import Mapping

from fedjob_aggregator._storage.round_log import RoundLogFile
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._records.site_names import site_level
from fedjob_protocol.aggregator_api import RoundRecord, StateMark, TrainingReport
from fedjob_protocol.algorithms import AlgorithmError


class StateLostError(AlgorithmError):
    """Some clients have trained without their state. The operator puts their names into the message."""

    reason = Reason.STATE_LOST

    def __init__(self, clients: list[int]) -> None:
        names = shortened([site_level(client) for client in clients], 3)
        remedy = "restore its state directory or claim, or start a new job from the last model with model.initFrom"
        super().__init__(f"{names} lacks the state that its last training has left; {remedy}")
        self.clients = clients


class StateHistory:
    """The state of each client at its last contribution. It reads each line of the log once."""

    def __init__(self) -> None:
        self._last: dict[int, StateMark] = {}
        self._next_round = 0

    def check(self, log: RoundLogFile, reports: Mapping[int, TrainingReport]) -> None:
        """Raise `StateLostError` unless the trainings of the next round have continued their clients' states."""
        self._read(log)
        if lost := sorted(client for client, report in reports.items() if self._has_lost(client, report)):
            raise StateLostError(lost)

    def after(self, log: RoundLogFile, record: RoundRecord) -> dict[int, StateMark]:
        """Return the clients' states after the newest round, whose record need not be in the log yet."""
        self._read(log)
        marks = dict(self._last)
        _note(marks, record)
        return marks

    def _read(self, log: RoundLogFile) -> None:
        if self._next_round > log.last_round + 1:  # as a standby, this aggregator has removed rounds from its log
            self._last = {}
            self._next_round = 0
        # Until a client has reported a state, lines without one need no parsing. In most jobs, that is all of them.
        for record in log.records(self._next_round, lambda line: bool(self._last) or b'"stateSince"' in line):
            _note(self._last, record)
        self._next_round = log.last_round + 1

    def _has_lost(self, client: int, report: TrainingReport) -> bool:
        if client not in self._last:
            return False
        since, changed = self._last[client]
        found, _left = report.state_rounds or (0, 0)
        return report.state_since != since or found < changed


def _note(marks: dict[int, StateMark], record: RoundRecord) -> None:
    for report in record.contributors:
        _found, left = report.state_rounds or (0, 0)
        if report.state_since is None:
            marks.pop(report.client, None)
        else:
            marks[report.client] = report.state_since, left
