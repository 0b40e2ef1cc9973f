"""Bring a site's folder of an earlier format to the current one, before its agent starts.

The number in ``site.json`` is raised last, so a crash repeats the migration. An older agent then refuses the folder.
"""

import logging
from pathlib import Path

from fedjob_agent._approval.records import JobStore
from fedjob_agent._hub.results import has_any_result
from fedjob_agent._offer.changes import changed, encoding_settings, read_change
from fedjob_agent._offer.editing import PolicyEditor
from fedjob_agent._offer.yaml_text import rewritten
from fedjob_agent._policy.policy_file import read_document
from fedjob_agent._projects.workload import cohorts_part
from fedjob_agent._state.folder import FORMAT, AgentFolder
from fedjob_client.errors import SettingsError
from fedjob_protocol._federation.jobs import JobState
from fedjob_protocol._storage.former_encoding import former_encoding
from fedjob_protocol._tables.csv_columns import CSV
from fedjob_protocol._tables.summary import SURVEYED

_log = logging.getLogger(__name__)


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
    if folder.policy_file.exists():
        _name_encodings(folder)
    folder.amend(format=FORMAT)


def _name_encodings(folder: AgentFolder) -> None:
    """Write into the policy the encodings that were guessed for its tables. Approvals do not depend on them."""
    settings = []
    for name, entry in folder.policy().data.items():
        if entry.name in (None, CSV, *SURVEYED):
            settings += encoding_settings([name], former_encoding(Path(), entry.path, entry.model_extra or {}))
    if not settings:
        return
    text, document = read_document(folder.policy_file)
    try:
        PolicyEditor(folder).store(rewritten(text, changed(document, map(read_change, settings))), settings)
    except SettingsError as error:  # it may be mounted read-only
        _log.warning("jobs are refused until the policy has %s: %s", ", ".join(settings), error)
