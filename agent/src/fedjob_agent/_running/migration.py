"""Bring a site's folder of an earlier format to the current one, before its agent starts.

The number in ``site.json`` is raised last, so a crash repeats the migration. An older agent then refuses the folder.
"""

from fedjob_agent._approval.records import JobStore
from fedjob_agent._hub.results import has_any_result
from fedjob_agent._projects.workload import cohorts_part
from fedjob_agent._state.folder import FORMAT, AgentFolder
from fedjob_protocol._federation.jobs import JobState


def migrate(folder: AgentFolder) -> None:
    """Rewrite a folder of format 1, and begin the site's own ledger. All else stays as it is."""
    if not folder.enrolment_file.exists():
        return
    cohorts_part().migrate(folder)
    if folder.enrolment().format == FORMAT:
        return
    store = JobStore(folder)
    with folder.locked("approvals"):
        records, _damaged = store.all()
        for record in records:
            # Release 0.3.0 may have stored an ended job as open again. Then only its results show the end.
            if record.is_open and not record.clash and has_any_result(store.results_folder(record)):
                notice = record.notice.model_copy(update={"state": JobState.COMPLETE})
                store.write(record.model_copy(update={"notice": notice}))
    folder.amend(format=FORMAT)
