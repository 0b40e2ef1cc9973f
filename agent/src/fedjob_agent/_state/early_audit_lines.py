"""Read the lines that releases up to 0.4.0 have written to an audit log, which lack the field ``outputs``."""

from fedjob_agent._state.audit import ROW_COUNT, Entry


def inferred_outputs(entry: Entry) -> list[str]:
    """Return the one output that the copied content of such a line shows: the number of rows."""
    told = entry.told or {}
    examples = (told.get("ready") or told).get("examples")
    counts = set(examples.values()) if isinstance(examples, dict) else {examples}
    counts.discard(None)
    if entry.project:  # under masks, its messages have 1 in place of the count
        counts.discard(1)
    return [ROW_COUNT] if counts else []
