"""The statistical rules by which one site's column stands out, as with another unit or another spelling.

The operator applies them to the summaries that sites send before round 1. Under secure aggregation, each site applies
them to itself. A *sign* is a finding that the site has made in its rows.

A site reports no value that fewer than its own ``summary.min_cell`` patients have. `MIN_CELL`, the default of that
limit, serves here as the fewest rows from which anything is concluded.

A difference counts if it is both large and beyond chance, so that neither large nor small sites raise false alarms.
"""

import math
import re
from collections.abc import Collection, Iterator, Mapping
from typing import Annotated, Final, NamedTuple

from pydantic import Field

from fedjob_protocol._numerics.sums import LARGEST
from fedjob_protocol._tables.keys import is_number
from fedjob_protocol._tables.summary import (
    MAX_LEVELS,
    MIN_CELL,
    YES,
    ColumnSummary,
    Count,
    Design,
    Key,
    Kind,
    Sign,
    SiteSummary,
)
from fedjob_workloads._tables.survey.columns import level_rows, spread

FAR_MEAN: Final = 2.0
"""Distance of a site's mean from the others', in the smaller of the two standard deviations."""
FAR_SPREAD: Final = 3.0
"""The ratio of two standard deviations above which they differ much."""
OTHER_UNIT: Final = 1.8
"""If mean and spread both differ by this factor, the unit may differ: a kilogram has 2.2 pounds."""
OTHER_TIME_UNIT: Final = 5.0
"""The factor that suggests another unit of follow-up, whose length differs by design: a week has 7 days."""
BEYOND_CHANCE: Final = 4.0
"""The standard errors that chance exceeds in about one of 15,000 comparisons. A survey makes hundreds."""
ENOUGH_ROWS: Final = 20
"""The fewest rows with which messages quote a site's figures. Fewer say little about the values it could have."""
FREQUENT: Final = 0.02
"""The share of all rows that a value needs before its absence counts, among more than four values."""
MANY_GAPS: Final = 0.05
"""The share of missing values from which their treatment matters."""
FEW_LEVELS: Final = 8
"""The most levels that every site is expected to have. With more, it is normal that a site lacks some."""
CODINGS: Final = (*((low, low + steps) for steps in range(1, 6) for low in (0, 1)), (-1, 1))
"""The first and last code of the usual ways to number categories: (0, 1), (1, 2), (0, 2), ... (1, 6), and (-1, 1)."""
_DECIMAL: Final = re.compile(r"[0-9]+[.,][0-9]+?(?P<zeros>0*)")


class PooledColumn(NamedTuple):
    """A column over all sites."""

    counted: Count
    mean: Annotated[float, Field(ge=-LARGEST, le=LARGEST)]
    deviation: Annotated[float, Field(ge=0, le=LARGEST)]
    rows: Annotated[dict[Key, Count], Field(max_length=MAX_LEVELS)]
    """The number of rows with each value of a category."""


class Sample(NamedTuple):
    """The numbers of one or several sites, with a positive standard deviation."""

    rows: int
    mean: float
    deviation: float


def pooled_column(parts: Collection[ColumnSummary]) -> PooledColumn:
    """Return the figures of a column over some sites."""
    levels = level_rows(parts) if any(part.kind is Kind.CATEGORY for part in parts) else {}
    mean, deviation = spread(parts)
    return PooledColumn(counted=sum(part.counted for part in parts), mean=mean, deviation=deviation, rows=dict(levels))


def has_many_gaps(missing: int, rows: int) -> bool:
    """Return whether so many values are missing that their treatment can move estimates noticeably."""
    return missing >= max(MIN_CELL, MANY_GAPS * rows)


def has_sign(part: ColumnSummary, sign: Sign) -> bool:
    """Return whether a site has told a sign."""
    return sign in (part.signs or ())


def has_two_codes(total: PooledColumn) -> bool:
    """Return whether all numbers are 0 and 1, or 1 and 2. Their mean is then a share, which has no unit."""
    # Numbers that are all a or b have the variance (mean - a) (b - mean).
    return any(math.isclose(total.deviation**2, (total.mean - low) * (low + 1 - total.mean)) for low in (0, 1))


def is_far(here: Sample, others: Sample, share: float = 1.0, *, is_time: bool = False) -> bool:
    """Return whether two samples differ in unit, spread or mean, by more than ``share`` times the limits above.

    Times of follow-up (``is_time``) differ between sites by design, so only their unit is compared.
    """
    small, large = sorted((here, others))  # by rows
    if small.rows < MIN_CELL or large.rows < 2 * MIN_CELL:
        return False
    error = math.sqrt(1 / small.rows + 1 / large.rows)  # of the difference of the means, in standard deviations
    by_chance = BEYOND_CHANCE * error * math.sqrt(1 + ENOUGH_ROWS / small.rows)  # few rows give heavy tails, as for t
    log_spread_ratio = math.log(here.deviation) - math.log(others.deviation)
    # The coefficients of variation, deviation / mean, up to 100.
    variations = [sample.deviation / max(abs(sample.mean), sample.deviation / 100) for sample in (small, large)]

    # Another unit multiplies both mean and spread, and keeps the sign.
    if here.mean * others.mean > 0:
        log_mean_ratio = math.log(abs(here.mean)) - math.log(abs(others.mean))
        if is_time:
            factor = OTHER_TIME_UNIT
        elif min(variations) < 1:
            factor = OTHER_UNIT
        else:  # the ratio of means that are small beside their spread says little
            factor = FAR_SPREAD
        have_same_direction = log_spread_ratio * log_mean_ratio > 0
        are_both_large = min(abs(log_spread_ratio), abs(log_mean_ratio)) > share * math.log(factor)
        if have_same_direction and are_both_large and abs(log_mean_ratio) > by_chance * max(variations):
            return True
    if is_time:
        return False

    # The spread of skewed numbers is uncertain. Their kurtosis is about that of a log-normal distribution.
    kurtosis = 3 + 16 * min(*variations, 3) ** 2
    margin = math.sqrt(kurtosis - 1) * error  # two standard errors of `log_spread_ratio`
    if small.rows >= 2 * MIN_CELL and abs(log_spread_ratio) > share * math.log(FAR_SPREAD) + margin:
        return True

    # Means are compared in the smaller standard deviation, taken at the upper end of its margin.
    narrow, wide = sorted((here.deviation, others.deviation))
    limit = share * FAR_MEAN * min(wide, narrow * math.exp(margin))
    return abs(here.mean - others.mean) > max(limit, by_chance * wide)


def binomial_deviance(having: int, patients: int, share: float) -> float:
    """Return the squared distance of a count from the one that a share predicts, in standard errors."""
    cells = ((having, share * patients), (patients - having, (1 - share) * patients))
    return 2 * sum(count * math.log(count / expected) for count, expected in cells if count)


def differ_beyond_chance(*groups: tuple[int, int]) -> bool:
    """Compare shares by the G-test. Each group is the number of its rows that have a trait, and that of all."""
    share = sum(having for having, _ in groups) / sum(rows for _, rows in groups)
    return sum(binomial_deviance(having, rows, share) for having, rows in groups) > BEYOND_CHANCE**2


def _is_too_few(having_here: int, rows: int, elsewhere: int, other_rows: int) -> bool:
    """Return whether a site has far fewer rows with a value than the others."""
    are_counts_valid = 0 <= having_here < rows and 0 < elsewhere <= other_rows
    is_four_times_rarer = 4 * having_here * other_rows < elsewhere * rows
    if not are_counts_valid or not is_four_times_rarer:
        return False
    return differ_beyond_chance((having_here, rows), (elsewhere, other_rows))


def _frequent(pooled: Mapping[str, int]) -> set[str]:
    least = max(MIN_CELL, FREQUENT * sum(pooled.values())) if len(pooled) > 4 else MIN_CELL
    return {key for key, rows in pooled.items() if rows >= least}


def lacking(summary: SiteSummary, part: ColumnSummary, pooled: Mapping[str, int]) -> set[str]:
    """Return the values that are frequent over all sites, but rarer at this site than its size explains."""
    reported = {level.key: level.rows for level in part.levels}
    rows = summary.rows - part.missing
    if rows < MIN_CELL:
        return set()
    unreported_rows = rows - sum(reported.values())
    other_rows = sum(pooled.values()) - sum(reported.values())
    most_hidden = min(unreported_rows, summary.min_cell - 1)  # an unreported value is taken to have this many rows
    rare = {key: reported.get(key, most_hidden) for key in _frequent(pooled) if reported.get(key, 0) < summary.min_cell}
    return {key for key, here in rare.items() if _is_too_few(here, rows, pooled[key] + most_hidden - here, other_rows)}


def column_flags(summary: SiteSummary, part: ColumnSummary, total: PooledColumn) -> Iterator[str]:
    """Yield what stands out in a site's column, apart from its mean and spread."""
    has_true_gaps = not summary.design.has_several_samples
    if has_true_gaps and 2 * part.missing > summary.rows and part.missing >= 2 * MIN_CELL:
        yield "sparse"
    yield from (sign for sign in (Sign.MISSING_CODE, Sign.PER_UNIT) if has_sign(part, sign))
    is_category = bool(total.rows)
    flags = _category_flags(summary, part, total.rows) if is_category else _number_flags(part, total)
    yield from (flag for flag in flags if flag != "constant" or not has_sign(part, Sign.CHECKED))


def trailing_zeros(part: ColumnSummary) -> dict[str, int]:
    """Return by key the zeros at the end of each level that is a number: 1 for ``250.10`` and ``250.00``.

    Programs write a whole number as 2 or 2.0, so the first decimal does not count.
    """
    if has_sign(part, Sign.CHECKED):
        return {}
    matches = {level.key: _DECIMAL.fullmatch(level.name) for level in part.levels if is_number(level.key)}
    return {key: len(match["zeros"]) if match else 0 for key, match in matches.items()}


def _number_flags(part: ColumnSummary, total: PooledColumn) -> Iterator[str]:
    mean, deviation = spread([part])
    if deviation:
        yield "varies"
        return
    has_one_number = part.counted >= MIN_CELL and not part.hides_values
    if has_one_number and total.deviation and not has_sign(part, Sign.TIME):
        # By Cantelli's inequality, at most 1 / (1 + z²) of all rows have this number.
        z = min(abs(mean - total.mean) / total.deviation, LARGEST)
        may_be_code = mean in range(-1, 10)  # many rows can share a code, but hardly a measurement
        is_measured = part.counted >= ENOUGH_ROWS and not may_be_code
        if is_measured or _is_unlikely(1 / (1 + z * z), part.counted):
            yield "constant"


def _is_unlikely(chance: float, times: int) -> bool:
    """Return whether so many events in a row are less likely than a deviation of `BEYOND_CHANCE` standard errors."""
    return chance**times < math.erfc(BEYOND_CHANCE / math.sqrt(2))


def _category_flags(summary: SiteSummary, part: ColumnSummary, pooled: Mapping[str, int]) -> Iterator[str]:
    """Yield the flags of a category, given the rows of each level over all sites.

    ``lacks``: a frequent level is absent here. ``spelling``: the site also has levels that no other site has, which
    may be its words for the absent ones. ``complete``: the site may have all frequent levels.
    """
    reported = {level.key: level.rows for level in part.levels}
    all_rows = sum(pooled.values())
    rows = sum(reported.values())
    if part.kind is Kind.EMPTY or not MIN_CELL <= rows < all_rows:
        return
    if len(reported) > 1:
        yield "varies"
    elif not part.has_rare:
        pooled_share = pooled.get(part.levels[0].key, 0) / all_rows
        if _is_unlikely(pooled_share, times=rows):
            yield "constant"
        return
    if lacking(summary, part, pooled):
        if len(pooled) <= FEW_LEVELS:
            yield "lacks"
        least = max(MIN_CELL, FREQUENT * rows) if len(pooled) > 4 else MIN_CELL
        only_here = sum(count for key, count in reported.items() if count == pooled.get(key) and count >= least)
        if _is_unlikely(rows / all_rows, times=only_here):
            yield "spelling"
    elif rows >= ENOUGH_ROWS:
        may_have_all = part.has_rare or _frequent(pooled) <= reported.keys()
        if may_have_all:
            yield "complete"


def are_coded_differently(first: tuple[int, int], second: tuple[int, int]) -> bool:
    """Return whether two of `CODINGS` have as many codes, but other ones."""
    return first != second and _number_of_codes(first) == _number_of_codes(second)


def _number_of_codes(coding: tuple[int, int]) -> int:
    low, high = coding
    return 2 if low < 0 else high - low + 1  # -1 and 1 have no 0 between them


def negative_labels(label: ColumnSummary, design: Design) -> set[str]:
    """Return a site's common labels that count as no, unless the job lists all labels."""
    if design.positive is None or design.classes is not None:
        return set()
    return {level.key for level in label.levels} - {*design.positive}


def may_miss_events(summary: SiteSummary) -> bool:
    """Return whether a site has few or no events, but several labels, of which one may be its word for the event."""
    has_events = any(level.key == YES and level.rows >= summary.min_cell for level in summary.outcome.levels)
    return not has_events and len(negative_labels(summary.label, summary.design)) > 1
