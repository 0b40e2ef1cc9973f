"""The number of rows that a site publishes."""

import logging
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from pydantic import Field

from fedjob_client._federation.folder import AgentFolder, read_record, write_record
from fedjob_client._federation.offer.profiles import FileProfile, min_cell
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import SettingsError
from fedjob_protocol.wire import Answer

STEP: Final = 50

_log = logging.getLogger(__name__)


class _Counts(Answer):
    rows: dict[str, int] = Field(default={})
    """By data set: the exact number that the published one stands for."""


def published_rows(
    policy: SitePolicy, profiles: Mapping[str, FileProfile], state_dir: Path | None, *, remembers: bool = False
) -> dict[str, int]:
    """Return the rounded numbers of those data sets that tell one.

    Rounding alone would show the one row that crosses a boundary. So a number stays until the rows differ by half a
    step from those that it was computed from.
    """
    file, cell = state_dir and AgentFolder(state_dir).path / "rows.json", min_cell(policy)
    try:
        before = ((file and read_record(file, _Counts)) or _Counts()).rows
        counts = dict(before)
        for name, profile in profiles.items():
            rows, old = profile.rows, before.get(name)
            if rows is not None and (old is None or 2 * abs(rows - old) >= _step(old, cell)):
                counts[name] = rows
        if file and remembers and counts != before:
            write_record(file, _Counts(rows=counts))
    except SettingsError:
        _log.warning("the catalogue has no numbers of rows; check the disk, or delete %s", file)
        return {}
    least = policy.statistics.min_rows if policy.statistics else 0
    return {
        name: round(rows / step) * step
        for name, rows in counts.items()
        if name in profiles
        and name not in policy.require.record_privacy
        and (profiles[name].patients or rows) >= least
        and rows >= max(step := _step(rows, cell), least)
    }


def _step(rows: int, cell: int) -> int:
    """Keep at most two digits."""
    return max(STEP, 10 * cell, int(10 ** (len(str(rows)) - 2)))
