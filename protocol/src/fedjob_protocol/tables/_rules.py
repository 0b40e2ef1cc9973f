"""The rules by which one site stands out, and their warnings. The plain survey and the masked one share them."""

from collections.abc import Mapping, Sequence
from typing import Final

from fedjob_protocol.errors import shortened
from fedjob_protocol.tables.columns import spread
from fedjob_protocol.tables.summary import ColumnSummary, Design, Outcome

FAR_MEAN: Final = 2.0
"""Distance of a site's mean from the others', in the smaller of the two standard deviations."""
FAR_SPREAD: Final = 3.0
OTHER_UNIT: Final = 1.8
"""If mean and spread both differ by this factor, the unit may differ: a kilogram has 2.2 pounds."""

SOME_SITE: Final = "at least one site"
IGNORE: Final = "list it in data.parameters.ignore"
NAME_LABELS: Final = "correct the files, or list all labels in data.parameters.classes"
NO_COMMON_NEGATIVE: Final = f"the sites have no label in common that counts as no; {NAME_LABELS}"
CHECK_UNIT: Final = "check its unit and its codes"
SPELL_ALIKE: Final = "if these mean the same, spell them alike"


def is_far(own: tuple[float, float], others: tuple[float, float], share: float = 1.0) -> bool:
    """Return whether a mean and a positive standard deviation are beyond a share of the limits from the usual ones."""
    (mean, deviation), (usual, width), unit = own, others, OTHER_UNIT**share
    wider, larger = deviation / width, mean / usual if abs(usual) > width else 1.0
    is_scaled = min(wider, larger) > unit or 0 < max(wider, larger) < 1 / unit
    is_shifted = abs(mean - usual) > share * FAR_MEAN * min(deviation, width)
    return bool(is_scaled or is_shifted or max(wider, 1 / wider) > FAR_SPREAD**share)


def is_sparse(part: ColumnSummary, rows: int) -> bool:
    """Return whether most rows of a site have a gap."""
    return 2 * part.missing > rows


def has_one_level(part: ColumnSummary) -> bool:
    """Return whether a category is constant at a site."""
    return len(part.levels) == 1 and not part.has_rare


def has_one_number(part: ColumnSummary) -> bool:
    """Return whether a number is constant at a site."""
    return part.counted > 0 and not part.is_masked and not spread([part])[1]


def shares_no_level(part: ColumnSummary, pooled_rows: Mapping[str, int]) -> bool:
    """Return whether a site and the others have common values, but none of the same."""
    return 0 < len(part.levels) < len(pooled_rows) and all(pooled_rows.get(at.key) == at.rows for at in part.levels)


def negative_labels(label: ColumnSummary, design: Design) -> set[str]:
    """Return a site's common labels that count as no, unless the job lists all labels."""
    if design.positive is None or design.classes is not None:
        return set()
    return {level.key for level in label.levels} - {*design.positive}


def sparse_warning(sites: str, name: str, design: Design) -> str:
    """Describe a column that `is_sparse`. Here and below, ``name`` is quoted."""
    remedy = "" if design.outcome is Outcome.NONE else f", which are filled; or {IGNORE}"
    return f"{sites}: column {name} is missing in most rows{remedy}"


def constant_warning(sites: str, name: str) -> str:
    """Describe a column that varies, but not at some sites."""
    return f"{sites}: column {name} is constant there; if its value stands for a gap, empty it"


def absent_warning(sites: str, name: str, classes: Sequence[str]) -> str:
    """Describe classes that are common only elsewhere."""
    return f"{sites}: few or no rows have the class {shortened(classes, 5)} of the label {name}"
