"""Round a site's shares of missing values, which a researcher sees before any analysis.

Each published value stands for a range of at least ``minCell`` counts. So 0 % does not tell "none" from "a few", nor
100 % "all" from "nearly all". With ``minCell: 5``, a site of 123 patients rounds to 10 %, and 0 % means 0 to 6.
"""

from typing import Final

STEPS: Final = (5, 10, 20, 50)
"""The percentages to which a share may be rounded."""


def rounded_share(missing: int, patients: int, min_cell: int) -> int | None:
    """Return the percentage of patients who lack a value, or ``None`` if they are too few for any."""
    for step in STEPS:
        # The ranges of 0 and 100 are half a step wide, and should reach beyond the small counts.
        if step * patients > 200 * min_cell:
            return step * ((200 * missing + step * patients) // (2 * step * patients))
    return None
