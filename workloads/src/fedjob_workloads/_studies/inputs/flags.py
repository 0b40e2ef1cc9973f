"""Decide whether a site differs from the others in a study's subset, dates or computed terms.

A flag names one finding about the input at a position, as in ``2/far``. Without secure aggregation, the operator calls
`sites_by_flag` with all outlines. With it, each site calls `flags_against_totals`. The *usual* figures are those that a
site is compared with.

A server may invent the totals. So a flag depends only on the outline, and no totals make a function here fail.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum
from statistics import median
from typing import Final

from fedjob_protocol._numerics.sums import added
from fedjob_workloads._studies.inputs.totals import (
    PooledInput,
    PooledOutline,
    mean_quartiles,
    outline_sums,
    pooled_outline,
)
from fedjob_workloads._studies.schemas.inputs import InputKind, StudyInput
from fedjob_workloads._studies.schemas.outline import InputOutline, KeptRows, Quartiles, SiteOutline, value_hash
from fedjob_workloads._tables.survey.flags import NEARLY_FAR
from fedjob_workloads._tables.survey.rules import CODINGS, ENOUGH_ROWS, Sample, differ_beyond_chance, is_far

OTHER_SHARE: Final = "other_share"
"""The flag of a site that keeps a very different share of its rows."""
SHARE_DIFFERENCE: Final = 0.2
SHARE_ODDS_RATIO: Final = 10.0
"""Two shares are very different if they reach both this odds ratio and `SHARE_DIFFERENCE`."""
_NORMAL_RANGE: Final = 1.349
"""The interquartile range of the standard normal distribution."""
_EFFICIENCY: Final = 0.5
"""Quartiles are about as precise as the mean and standard deviation of this share of the patients."""


class InputFlag(StrEnum):
    """A flag that a site raises for an input."""

    WITHHELD = "withheld"
    MISSING_CODE = "missing_code"
    PLACEHOLDER_DATE = "placeholder_date"
    CENSORED_CODES = "censored_codes"
    CONSTANT = "constant"
    FAR = "far"
    NEARLY_FAR = "nearly_far"
    OTHER_SPELLING = "other_spelling"


def flag_name(position: int, flag: InputFlag | tuple[int, int]) -> str:
    """Return the name of a flag, or of a coding, for the input at a position."""
    return f"{position}/{flag}"


def share_flag(position: int) -> str:
    """Return `OTHER_SHARE` for the subset of a further model, which is the input at a position."""
    return f"{position}/{OTHER_SHARE}"


def _subsets(outline: SiteOutline | PooledOutline) -> dict[str, KeptRows]:
    """Return the rows of each subset that keeps any, by the name of its flag."""
    rows = {OTHER_SHARE: outline.rows} | {share_flag(at): outline.inputs[at].rows for at in range(len(outline.inputs))}
    return {flag: kept for flag, kept in rows.items() if kept and kept.kept}


def flag_layout(inputs: Sequence[StudyInput]) -> list[str]:
    """Return the names of all flags."""
    names = [OTHER_SHARE]
    for position, study_input in enumerate(inputs):
        names += [flag_name(position, flag) for flag in InputFlag]
        if study_input.kind is InputKind.SUBSET_COLUMN:
            names += [flag_name(position, coding) for coding in CODINGS]
        if study_input.kind is InputKind.SUBSET:
            names.append(share_flag(position))
    return names


def flags_against_totals(site: SiteOutline, pooled: PooledOutline) -> list[str]:
    """Return the flags of a site that compares itself with all other sites together."""
    totals = _subsets(pooled)
    rows = {}
    for flag, own in _subsets(site).items():
        total = totals.get(flag, own)
        rows[flag] = KeptRows(total.kept - own.kept, total.offered - own.offered)
    pairs = zip(pooled.inputs, site.inputs, strict=True)
    quartiles = [_of_other_sites(total.quartiles, outline.quartiles) for total, outline in pairs]
    return [*_site_flags(site, pooled, rows, quartiles)]


def sites_by_flag(inputs: Sequence[StudyInput], sites: Mapping[str, SiteOutline]) -> dict[str, list[str]]:
    """Compare each site with the median site, which one wrong site does not move; two sites with each other."""
    pooled = pooled_outline(inputs, added(map(outline_sums, sites.values())))
    subsets = [_subsets(site) for site in sites.values()]
    flags = {flag for of_site in subsets for flag in of_site}
    rows = {flag: _usual_rows([of_site[flag] for of_site in subsets if flag in of_site]) for flag in flags}
    by_input = zip(*(site.inputs for site in sites.values()), strict=True)
    quartiles = [_usual_quartiles(outlines) for outlines in by_input]
    flagged: dict[str, list[str]] = {}
    for name, site in sites.items():
        for flag in _site_flags(site, pooled, rows, quartiles):
            flagged.setdefault(flag, []).append(name)
    return flagged


def _site_flags(
    site: SiteOutline,
    pooled: PooledOutline,
    usual_rows: Mapping[str, KeptRows],
    usual_quartiles: Sequence[Quartiles | None],
) -> Iterator[str]:
    for position, outline in enumerate(site.inputs):
        if outline.has_missing_code:
            yield flag_name(position, InputFlag.MISSING_CODE)
        if outline.has_placeholder_date:
            yield flag_name(position, InputFlag.PLACEHOLDER_DATE)
        if outline.censors_several_codes:
            yield flag_name(position, InputFlag.CENSORED_CODES)
    if site.is_partition:  # the parts of one file differ by design
        return
    yield from (name for name, rows in _subsets(site).items() if _keeps_other_share(rows, usual_rows[name]))
    for position, outline in enumerate(site.inputs):
        for flag in _differences(outline, pooled.inputs[position], usual_quartiles[position]):
            yield flag_name(position, flag)


def _differences(
    outline: InputOutline, pooled: PooledInput, usual: Quartiles | None
) -> Iterator[InputFlag | tuple[int, int]]:
    if outline.is_withheld:
        yield InputFlag.WITHHELD
    if outline.coding:
        yield outline.coding
    if _has_other_spelling(outline, pooled):
        yield InputFlag.OTHER_SPELLING
    if usual is None:
        return
    is_clearly_nonzero = abs(usual.median) > usual.interquartile_range
    if outline.is_constant and is_clearly_nonzero:  # a count that is mostly 0 may be constant at a site by chance
        yield InputFlag.CONSTANT
    if outline.quartiles and _have_other_medians(outline.quartiles, usual):
        here = _as_sample(outline.quartiles)
        elsewhere = _as_sample(usual)
        if is_far(here, elsewhere, is_time=pooled.input.is_time):
            yield InputFlag.FAR
        elif is_far(here, elsewhere, share=NEARLY_FAR, is_time=pooled.input.is_time):
            yield InputFlag.NEARLY_FAR


def _have_other_medians(first: Quartiles, second: Quartiles) -> bool:
    """Return whether the medians differ. Ranges alone may differ widely by chance, if most patients have one value."""
    wider_range = max(first.interquartile_range, second.interquartile_range)
    return abs(first.median - second.median) > wider_range / 5


def _has_other_spelling(outline: InputOutline, pooled: PooledInput) -> bool:
    """Return whether a site lacks a value that the subset names, and has one that may stand for it."""
    sites_by_value = pooled.sites_by_value
    has_one_value_per_site = sum(sites_by_value.values()) == pooled.sites_with_values
    if len(outline.common_values) == 1 and has_one_value_per_site:
        return False  # a column such as the site's region is meant to differ
    sites_with_named = max((sites_by_value.get(value, 0) for value in outline.lacking_values), default=0)
    unnamed = {*outline.common_values} - {*map(value_hash, pooled.input.named_values)}
    if not sites_with_named or not unnamed:
        return False
    own_named = (sites_by_value.get(value, 0) for value in outline.common_values if value not in unnamed)
    if any(sites + sites_with_named <= pooled.sites_with_values for sites in own_named):
        return False  # the subset names both spellings, as in c("F", "female")
    sites_with_unnamed = min(sites_by_value.get(value, 0) for value in unnamed)
    # If F and female are two spellings of one value, then most sites have one of them, and none has both.
    return pooled.sites_with_values / 2 < sites_with_named + sites_with_unnamed <= pooled.sites_with_values


def _keeps_other_share(here: KeptRows, elsewhere: KeptRows) -> bool:
    """Return whether the shares that a subset keeps differ widely, and by the G-test beyond chance."""
    if not (0 < here.kept <= here.offered and 0 < elsewhere.kept <= elsewhere.offered):
        return False
    low, high = sorted([here.kept / here.offered, elsewhere.kept / elsewhere.offered])
    has_large_odds_ratio = high * (1 - low) >= SHARE_ODDS_RATIO * low * (1 - high)
    return high - low >= SHARE_DIFFERENCE and has_large_odds_ratio and differ_beyond_chance(here, elsewhere)


def _as_sample(quartiles: Quartiles) -> Sample:
    rows = math.ceil(_EFFICIENCY * quartiles.patients)
    return Sample(rows, quartiles.median, quartiles.interquartile_range / _NORMAL_RANGE)


def _of_other_sites(total: Quartiles | None, part: Quartiles | None) -> Quartiles | None:
    if total is None or part is None:
        return total
    return mean_quartiles(
        patients=total.patients - part.patients,
        sum_of_medians=total.patients * total.median - part.patients * part.median,
        sum_of_ranges=total.patients * total.interquartile_range - part.patients * part.interquartile_range,
    )


def _usual_quartiles(outlines: Sequence[InputOutline]) -> Quartiles | None:
    """Return the median over the sites, or the first of one or two. Small sites count only if there are no others."""
    sites = [outline.quartiles for outline in outlines if outline.quartiles]
    sites = [site for site in sites if site.patients >= ENOUGH_ROWS] or sites
    if len(sites) <= 2:
        return next(iter(sites), None)
    patients, medians, ranges = zip(*sites, strict=True)
    return Quartiles(_size_of_median_site(patients), median(medians), median(ranges))


def _usual_rows(sites: Sequence[KeptRows]) -> KeptRows:
    sites = [site for site in sites if site.offered >= ENOUGH_ROWS]
    if len(sites) <= 2:
        return next(iter(sites), KeptRows(kept=0, offered=0))
    offered = _size_of_median_site([site.offered for site in sites])
    share = median(site.kept / site.offered for site in sites)
    return KeptRows(math.ceil(share * offered), offered)


def _size_of_median_site(sizes: Sequence[int]) -> int:
    """Return the effective size of a median over the sites, which is about as precise as half of them together."""
    return int(median(sizes) * len(sizes) / 2)
