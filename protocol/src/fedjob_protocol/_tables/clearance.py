"""The clearance: the terms on which the sites of a project have accepted an analysis, after counting its groups."""

from typing import Annotated, Final

from pydantic import Field

from fedjob_protocol.wire import Answer, Line, is_absent

MAX_WITHHELD: Final = 10_000


class Clearance(Answer):
    """It follows from totals that all sites have signed, so it is the same at each, and tells nothing about one."""

    is_pooled: bool
    """True if the patients of all sites together have decided; false if each site's own rules apply as well."""
    withheld: Annotated[tuple[Line, ...], Field(max_length=MAX_WITHHELD)] = ()
    """The optional figures that no site sends, by the names that the workload gives them."""
    min_cell: int = Field(ge=1)
    """The largest ``statistics.minCell`` of the sites."""
    is_exception: bool = False
    """True if a person at each site has allowed small groups in this analysis."""
    has_changed_cohort: bool = False
    """True if some site has removed or added patients since the project's first analysis."""
    last_epoch: int | None = Field(default=None, ge=0, exclude_if=is_absent)
    """Set if the patients of some refresh stay out: the ordinal of the date of the refresh before it, or 0."""
