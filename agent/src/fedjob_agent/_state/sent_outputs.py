"""Read from a site's audit log which outputs have left it, for ``show`` and the steward's page."""

from collections.abc import Collection
from pathlib import Path

from fedjob_agent._state.audit import AuditReader, Entry
from fedjob_agent._state.early_audit_lines import inferred_outputs


def outputs_of(entry: Entry) -> list[str]:
    """Return the outputs of one message."""
    return inferred_outputs(entry) if entry.outputs is None else entry.outputs


def outputs_of_job(log: Path, uids: Collection[str]) -> list[str]:
    """Return each output of a job once, in the order of sending. A continued job has several ids."""
    return list(dict.fromkeys(output for entry in AuditReader(log, uids) for output in outputs_of(entry)))
