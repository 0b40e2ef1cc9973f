"""Tell the job that a client has state, and whether that would outlast its process.

State is whatever a trainer keeps between rounds, such as an optimizer's moments. Each training's report names the round
in which it began. If that number changes, the job knows that the client has lost its state, and warns.
"""

from fedjob_client._lifecycle.keeper import StateSummary
from fedjob_protocol.aggregator_api import Notice, TrainingReport


def with_state(report: TrainingReport, state: StateSummary) -> TrainingReport:
    """Add a client's state to the report of the training that has left it. Names and values stay at the client."""
    has_state = state.since is not None
    if not has_state:
        return report
    notices = report.notices or ()
    if not state.is_durable:
        notices += (Notice.STATE_NOT_KEPT,)
    if state.problem is not None:
        notices += (Notice.STATE_NOT_STORABLE,)
    return report.model_copy(update={"state_since": state.since, "notices": notices or None})
