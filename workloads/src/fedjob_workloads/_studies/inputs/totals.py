"""Turn a site's outline into a vector of integers, and read the total of all sites' vectors.

Under secure aggregation, only sums of outlines are known. Quartiles cannot be added, so each site weights its own by
its patients: medians of 70 for 100 patients and 80 for 300 give the pooled figure 77.5. A common value adds 1 to a
counter that its hash selects.

An input's *named values* are those that the subset tests, such as F in ``sex == "F"``.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Final

from pydantic import Field

from fedjob_protocol._numerics.sums import from_fixed, is_blinded, to_fixed
from fedjob_protocol._tables.summary import Count
from fedjob_protocol.wire import Message, is_absent
from fedjob_workloads._studies.schemas.inputs import InputKind, StudyInput
from fedjob_workloads._studies.schemas.outline import LARGEST_FIGURE, VALUE_HASHES, KeptRows, Quartiles, SiteOutline
from fedjob_workloads._tables.survey.totals import clamped_count

_HASHES_PER_SUM: Final = 8
_BITS_PER_HASH: Final = 24
"""Several counts of sites share one sum of 256 bits, so that a subset of many columns fits into a site's answer."""


class PooledInput(Message):
    """One input over all sites."""

    input: StudyInput
    quartiles: Quartiles | None = None
    sites_with_values: Count = 0
    sites_by_value: dict[int, Count] = Field(default={}, max_length=VALUE_HASHES)
    """By the hash of a value: the number of sites at which it is common."""
    rows: KeptRows | None = Field(default=None, exclude_if=is_absent)


class PooledOutline(Message):
    """The totals with which each site is compared."""

    rows: KeptRows
    inputs: tuple[PooledInput, ...]


def outline_layout(inputs: Sequence[StudyInput]) -> list[str]:
    """Return the entries of the vector in order. Those of an input begin with its position."""
    names = ["kept", "offered"]
    for position, study_input in enumerate(inputs):
        names += [f"{position}/{name}" for name in ("patients", "median", "range")]
        if study_input.kind is InputKind.SUBSET:
            names += [f"{position}/kept", f"{position}/offered"]
        if study_input.named_values:
            names.append(f"{position}/sites")
            names += [f"{position}/values/{block}" for block in range(VALUE_HASHES // _HASHES_PER_SUM)]
    return names


def outline_sums(site: SiteOutline) -> dict[str, int]:
    """Return a site's part of the vector."""
    sums = Counter[str]()
    if site.rows.kept:  # a site that keeps none gets its own warning in round 1
        sums.update(kept=site.rows.kept, offered=site.rows.offered)
    for position, outline in enumerate(site.inputs):
        if outline.rows:
            sums[f"{position}/kept"] = outline.rows.kept
            sums[f"{position}/offered"] = outline.rows.offered
        if quartiles := outline.quartiles:
            sums[f"{position}/patients"] = quartiles.patients
            sums[f"{position}/median"] = quartiles.patients * to_fixed(quartiles.median)
            sums[f"{position}/range"] = quartiles.patients * to_fixed(quartiles.interquartile_range)
        for value in set(outline.common_values):
            name, shift = _place_of_value(position, value)
            sums[name] += 1 << shift
            sums[f"{position}/sites"] = 1
    return dict(sums)


def blinded_sums(inputs: Sequence[StudyInput], site: SiteOutline) -> list[str]:
    """Return the entries whose totals a site makes unreadable, since it has no rows for their model."""
    prefixes = tuple(f"{position}/" for position in site.blinded_inputs)
    of_main_model = ["kept", "offered"] if site.blinds_rows else []
    return [*of_main_model, *(name for name in outline_layout(inputs) if name.startswith(prefixes))]


def pooled_outline(inputs: Sequence[StudyInput], totals: Mapping[str, int]) -> PooledOutline:
    """Read the total of the vectors."""
    sums = Counter(totals)
    rows = KeptRows(clamped_count(sums["kept"]), clamped_count(sums["offered"]))
    if is_blinded(sums["kept"]):
        rows = KeptRows(kept=0, offered=0)
    pooled = (_pooled_input(study_input, position, sums) for position, study_input in enumerate(inputs))
    return PooledOutline(rows=rows, inputs=tuple(pooled))


def mean_quartiles(patients: int, sum_of_medians: float, sum_of_ranges: float) -> Quartiles | None:
    """Divide sums that are weighted by the patients; return ``None`` if no sites could have given them."""
    if patients <= 0:
        return None
    median = sum_of_medians / patients
    interquartile_range = sum_of_ranges / patients
    if abs(median) > LARGEST_FIGURE or not 1 / LARGEST_FIGURE <= interquartile_range <= LARGEST_FIGURE:
        return None
    return Quartiles(patients, median, interquartile_range)


def _pooled_input(study_input: StudyInput, position: int, sums: Counter[str]) -> PooledInput:
    if is_blinded(sums[f"{position}/patients"]):
        return PooledInput(input=study_input)
    sites_by_value = {}
    if study_input.named_values:
        for value in range(VALUE_HASHES):
            name, shift = _place_of_value(position, value)
            if sites := (sums[name] >> shift) % (1 << _BITS_PER_HASH):
                sites_by_value[value] = sites
    quartiles = mean_quartiles(
        clamped_count(sums[f"{position}/patients"]),
        from_fixed(sums[f"{position}/median"]),
        from_fixed(sums[f"{position}/range"]),
    )
    rows = KeptRows(clamped_count(sums[f"{position}/kept"]), clamped_count(sums[f"{position}/offered"]))
    return PooledInput(
        rows=rows if rows.kept else None,
        input=study_input,
        quartiles=quartiles,
        sites_with_values=clamped_count(sums[f"{position}/sites"]),
        sites_by_value=sites_by_value,
    )


def _place_of_value(position: int, value: int) -> tuple[str, int]:
    """Return the entry that has the counter for a value's hash, and the counter's lowest bit within it."""
    block, place = divmod(value, _HASHES_PER_SUM)
    return f"{position}/values/{block}", place * _BITS_PER_HASH
