"""Enter into a site's own ledger the studies that ran under a release without one."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing, suppress

from fedjob_agent._approval.records import JobRecord, JobStore
from fedjob_agent._member.task_history import task_file
from fedjob_agent._state.folder import AgentFolder
from fedjob_client._policy.cohort_state import read_state
from fedjob_client.errors import RefusedError, SettingsError
from fedjob_protocol._statistics.screening import is_screened
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol.declaration import STUDY
from fedjob_workloads._tables.strict import studies


def enter_earlier_studies(folder: AgentFolder) -> None:
    """Fill a ledger that does not exist yet. A history that cannot be used is reported by each job that needs it."""
    path = folder.state_dir / studies.FILE
    if not path.exists():
        return
    with (
        suppress(sqlite3.Error),
        closing(sqlite3.connect(path, timeout=studies.LOCK_SECONDS, isolation_level=None)) as database,
    ):
        database.execute("BEGIN IMMEDIATE")
        if not studies.has_ledger(database):
            store = JobStore(folder)
            records, _damaged = store.all()
            for study in (study for record in records for study in _studies_of(store, record)):
                studies.enter(database, study)
        database.execute("COMMIT")


def _studies_of(store: JobStore, record: JobRecord) -> Iterator[studies.PastStudy]:
    """Yield the studies of a job for which the site has taken a task, unless a project's ledger has them."""
    uid = record.notice.uid
    approvals = [approval for approval in (record.expired, *record.approvals) if approval]
    for digest in dict.fromkeys([*record.earlier_runs, *(approval.analysis for approval in approvals)]):
        if not task_file(store.folder.job_folder(uid), digest).exists():
            continue
        with suppress(RefusedError, SettingsError):  # a file is damaged
            config = analysis.config if (analysis := store.analysis(uid, digest)) else None
            if config is None or config.site_algorithm.name != STUDY or is_screened(config.project, config.privacy):
                continue
            cohort = read_state(store.folder.project_folder(config.project)) if config.project else None
            declared = (config.privacy.columns if config.privacy else None) or ()
            yield studies.PastStudy(
                job=record.notice.name,
                at=record.notice.announced_at.isoformat(timespec="seconds"),
                marks=(studies.name_mark(config.data.name),),
                record=studies.StudyRecord(
                    parameters=config.site_algorithm.parameters,
                    columns=tuple(name_key(column.name) for column in declared),
                    factors=tuple(name_key(column.name) for column in declared if column.categories),
                    cohort=studies.cohort_conditions(cohort.definition) if cohort else (),
                ),
            )
