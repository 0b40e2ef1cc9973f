"""The schema and defaults of ``statistics`` in a site's policy: limits on the statistics that leave the site.

They keep a count or a sum from describing only a few patients. This module declares them; the code that summarises a
table enforces them. It must not import NumPy, since the site's policy imports it.
"""

from typing import Annotated, Final

from pydantic import Field

from fedjob_protocol._tables.summary import MIN_CELL
from fedjob_protocol.wire import Message


class Disclosure(Message):
    """``statistics`` of a site's policy. Unless a data set has ``group``, each of its rows counts as a patient."""

    min_rows: Annotated[int, Field(ge=1)] = 10
    """The site takes part only if it has at least this many patients to train on."""
    min_cell: Annotated[int, Field(ge=1)] = MIN_CELL
    """A value is named only if at least this many patients have it. Metrics need as many held-out patients."""
    max_parameter_ratio: Annotated[float, Field(gt=0)] = 0.33
    """With Newton or a formula: the largest number of coefficients for each patient."""
    allow_small_groups: bool = False
    """Take part although a class or category has fewer than `min_cell` patients, which a job can then single out."""
    allow_similar_rows: bool = False
    """Take part although a job's rows differ from an earlier job's by fewer than `min_cell`."""
    allow_overlap_with: tuple[str, ...] = Field(default=(), exclude_if=lambda projects: not projects)
    """Projects whose patients and columns may also serve jobs outside them, earlier or later. That can show patients
    of a project's other sites, so list one only after all of them have agreed. Their stewards are told."""
    allow_event_times: bool = False
    """Send sums by the exact time of each event, which can show single patients. Otherwise, a Cox model needs
    ``strata(.site)`` or ``timeGrid``."""
    allow_site_estimates: bool | None = None
    """Send an estimate from this site's rows alone, as for the terms ``.site`` and ``(1 | .site)``. By default, the
    site does so unless it requires secure aggregation. ``strata(.site)`` needs no consent."""
    allow_quantiles: bool = True
    """Count the values below thresholds that the server chooses. Quartiles and boosted trees need this."""

    @property
    def smallest_group(self) -> int:
        """The fewest patients that a group in an algorithm's answer may have."""
        return 1 if self.allow_small_groups else self.min_cell


OWN_CLIENT: Final = Disclosure(min_rows=1, max_parameter_ratio=1e9, allow_small_groups=True)
"""Limits of a client that the job starts itself: the job's owner has its file."""
