"""Limits on the statistics that leave a site. Must not import NumPy: the site's policy has them."""

from typing import Annotated, Final

from pydantic import Field

from fedjob_protocol.tables.summary import MIN_CELL
from fedjob_protocol.wire import Message


class Disclosure(Message):
    """``statistics`` of a site's policy."""

    min_rows: Annotated[int, Field(ge=1)] = 10
    """Fewest training rows with which the site takes part."""
    min_cell: Annotated[int, Field(ge=1)] = MIN_CELL
    """Fewest rows that a value needs to be told."""
    max_parameter_ratio: Annotated[float, Field(gt=0)] = 0.33
    """With Newton: most parameters for each training row."""
    allow_small_groups: bool = False
    """Take part although a class or category has fewer than `min_cell` rows, which a job can then single out."""


OWN_CLIENT: Final = Disclosure(min_rows=1, max_parameter_ratio=1e9, allow_small_groups=True)
"""Limits of a client that the job starts itself: the job's owner has its file."""
