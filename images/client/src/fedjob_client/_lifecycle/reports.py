"""Tell the job that a client has state, and whether that would outlast its process."""

from fedjob_client._lifecycle.keeper import StateSummary
from fedjob_protocol.aggregator_api import Notice, TrainingReport


def with_state(report: TrainingReport, state: StateSummary) -> TrainingReport:
    """Add a client's state to the report of the training that has left it. Names and values stay at the client."""
    if state.since is None:
        return report
    applies = {Notice.STATE_NOT_KEPT: not state.is_durable, Notice.STATE_NOT_STORABLE: state.problem is not None}
    notices = (*(report.notices or ()), *(notice for notice in applies if applies[notice]))
    return report.model_copy(update={"state_since": state.since, "notices": notices or None})
