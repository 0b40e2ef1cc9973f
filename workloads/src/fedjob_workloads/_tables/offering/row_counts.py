"""Round the number of rows that a site publishes in the catalogue, so that it never shows a single new patient.

Rounding alone would show the one row that crosses a boundary: 224 rows give 200, and 226 give 250. So the site
remembers the exact number behind the published one, and keeps it until the rows differ from it by half a step.

A *step* is the multiple to which a number is rounded.
"""

import logging
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from pydantic import Field

from fedjob_agent._state.folder import AgentFolder, read_record, write_record
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import SettingsError
from fedjob_protocol.wire import Answer
from fedjob_workloads._tables.offering.profiles import FileProfile

STEP: Final = 50

_log = logging.getLogger(__name__)


class _Counts(Answer):
    rows: dict[str, int] = Field(default={})
    """By data set: the exact number that the published one stands for."""


def published_rows(
    policy: SitePolicy, profiles: Mapping[str, FileProfile], state_dir: Path | None, *, remembers: bool = False
) -> dict[str, int]:
    """Return the rounded number of rows by data set. Only with ``remembers`` is anything stored.

    Small data sets get none, nor do those that demand differential privacy for records.
    """
    file = AgentFolder(state_dir).path / "rows.json" if state_dir else None
    try:
        counts = _steady_counts(profiles, file, policy.disclosure.min_cell, remembers=remembers)
    except SettingsError:
        _log.warning("the catalogue has no numbers of rows; check the disk, or delete %s", file)
        return {}
    min_rows = policy.statistics.min_rows if policy.statistics else 0
    published = {}
    for name, rows in counts.items():
        if name not in profiles or name in policy.require.record_privacy:
            continue
        patients = profiles[name].patients or rows  # it is set only if some have several rows
        step = _step(rows, policy.disclosure.min_cell)
        if patients >= min_rows and rows >= max(step, min_rows):
            published[name] = round(rows / step) * step
    return published


def _steady_counts(
    profiles: Mapping[str, FileProfile], file: Path | None, smallest_group: int, *, remembers: bool
) -> dict[str, int]:
    """Return the remembered numbers of rows, replacing those that are off by half a step; raise `SettingsError`."""
    stored = read_record(file, _Counts) if file else None
    remembered = stored.rows if stored else {}
    counts = dict(remembered)
    for name, profile in profiles.items():
        if profile.rows is None:
            continue
        old = remembered.get(name)
        if old is None or 2 * abs(profile.rows - old) >= _step(old, smallest_group):
            counts[name] = profile.rows
    if file and remembers and counts != remembered:
        write_record(file, _Counts(rows=counts))
    return counts


def _step(rows: int, smallest_group: int) -> int:
    """Return the multiple to round to: at least ten times ``minCell``, and leaving at most two significant digits."""
    digits = len(str(rows))
    return max(STEP, 10 * smallest_group, int(10 ** (digits - 2)))
