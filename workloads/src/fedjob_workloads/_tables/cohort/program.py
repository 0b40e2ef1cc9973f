"""The child process that changes a site's cohorts: an order on standard input, its outcome on standard output."""

import sys

from fedjob_client._policy.cohort_state import changing
from fedjob_client.errors import ClientError
from fedjob_workloads._tables.cohort.amending import apply_project
from fedjob_workloads._tables.cohort.orders import CohortOrder, CohortOutcome
from fedjob_workloads._tables.cohort.withdrawal import finish_pending, forget_patient
from fedjob_workloads._tables.site.without_pandas import hide_pandas


def outcome_json(order: bytes) -> bytes:
    """Carry out an order, and return its outcome; both are JSON."""
    try:
        outcome = _carry_out(CohortOrder.model_validate_json(order))
    except ClientError as error:
        outcome = CohortOutcome(problem=str(error))
    return outcome.model_dump_json(by_alias=True).encode()


def _carry_out(order: CohortOrder) -> CohortOutcome:
    # The lock is held here, since this process may outlive the command that has started it.
    with changing(order.projects):
        finish_pending(order.projects)
        if order.forget:
            return forget_patient(order.projects, order.forget, order.min_cell)
        if order.freeze:
            apply_project(order.freeze, order.min_cell)
    return CohortOutcome()


if __name__ == "__main__":
    hide_pandas()
    sys.stdout.buffer.write(outcome_json(sys.stdin.buffer.read()))
