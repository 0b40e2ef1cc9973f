"""The reference of a site's audit log, from the model of its lines."""

from fedjob_agent._state.audit import Entry
from generator.keys import Keys
from generator.markdown import page


def audit_log() -> str:
    """Return the page."""
    keys = Keys("serialization")
    return page(
        "Audit log fields",
        "Before each attempt to send an answer, a refusal, an error or an update, a site's client appends a line of "
        "JSON to `audit.jsonl` in its state directory. If the line cannot be written, nothing is sent. [What leaves a "
        "site](../consortium/what-leaves.md) shows how to read the log, and [Site outputs](outputs.md) describes each "
        "kind of message.",
        keys.table(keys.schema(Entry)),
        "A line omits the keys that do not apply. An upload in ranges has one line before its first byte, and "
        "another each time that it resumes; each describes the whole update.",
        "The client never shortens the log. You can move the file away at any time, and the next line starts a new "
        "one.",
    )
