"""Tell a steward what an exception would show of the site's own patients. Nothing is sent or stored.

This module reads the project's cohort, and so imports NumPy.
"""

from collections.abc import Iterator

from fedjob_agent._dialog.screen import literal
from fedjob_client._policy.admission import permitted
from fedjob_client._policy.cohort_state import epoch_of
from fedjob_client._policy.job_policy import under_mandate
from fedjob_client._policy.mandate import Mandate
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._policy.project_history import ProjectHistory, stored_safely
from fedjob_protocol._numerics.patients import count_patients
from fedjob_workloads._tables.pooled.ledger import Ledger
from fedjob_workloads._tables.pooled.leverage import LeverageTest
from fedjob_workloads._tables.pooled.own_groups import OwnGroup, smallest_difference, smallest_group
from fedjob_workloads._tables.pooled.submission import CohortRows, Submission
from fedjob_workloads._tables.reading.frozen import load_cohort
from fedjob_workloads._tables.site.workload import cohort_rows, trainer_part_of


def exception_facts(policy: SitePolicy, mandate: Mandate) -> list[str]:
    """Return lines on the groups of an analysis; none if it lists no groups, as trees do. Raises `ClientError`."""
    project = mandate.project
    assert project is not None
    document = project.document
    cohort = load_cohort(project.folder)
    rows = cohort_rows(document, cohort.table, cohort.since, epoch_of(document))
    config = permitted(under_mandate(policy, mandate), mandate.config)
    ledger = _ledger(ProjectHistory(project.folder), rows)
    submission = trainer_part_of(config).project_analysis(config, document, rows).submission(ledger)
    if not submission.all_required:
        return []
    return list(_group_lines(submission, ledger, rows, policy.disclosure.min_cell))


def _ledger(history: ProjectHistory, rows: CohortRows) -> Ledger:
    """Return the newest ledger. What the sites have yet to find out together is taken from this site's rows."""
    stored = history.ledgers()
    with stored_safely():
        ledger = (Ledger.model_validate_json(stored[-1]) if stored else Ledger()).in_epoch(rows.epoch)
    has_many_values = rows.has_many_values(known=ledger.is_two_valued)
    is_two_valued = {key: not has_many for key, has_many in has_many_values.items()}
    return ledger.with_fields(is_two_valued=ledger.is_two_valued | is_two_valued)


def _group_lines(submission: Submission, ledger: Ledger, rows: CohortRows, min_cell: int) -> Iterator[str]:
    analysed = count_patients(rows.column(submission.analysed) != 0, rows.patients)
    yield f"The analysis has {analysed} of your patients. Your limit for a group is {min_cell}."
    group = smallest_group(submission, rows)
    if group:
        yield f"Its smallest group here has {group.patients} of them, and comes from {_term(group)}."
    difference = smallest_difference(submission, ledger, rows, min_cell)
    if difference and (group is None or difference.patients < group.patients):
        yield (
            f"Compared with its other terms and the project's earlier analyses, {_term(difference)} "
            f"may set apart as few as {difference.patients} of your patients."
        )
    spreads = [spread for fit in submission.fits for spread in fit.spreads]
    for term, is_dominated in LeverageTest(spreads, rows, min_cell).dominated({}).items():
        if is_dominated:
            yield f"Fewer than {min_cell} of your patients have most of the variance of {literal(term)}."
    yield "The other sites may have more patients in these groups, or none. These figures do not leave your site."


def _term(group: OwnGroup) -> str:
    return f"{literal(group.term)} in the model {literal(group.model)}" if group.model else literal(group.term)
