"""Find the columns by which a job could single out rows of a member's table.

The result never depends on whether a value that the job names is among the rare ones: a refusal would confirm it.
"""

from collections.abc import Iterable

from fedjob_client._datasets.groups import singles_out
from fedjob_client._datasets.offer import Offer
from fedjob_client._datasets.reading.table import Column
from fedjob_client._tables.cells import gaps
from fedjob_client._tables.site_table import Rows, SiteTable
from fedjob_protocol._tables.patients import (
    patients_by_code,
)
from fedjob_protocol._tables.summary import Outcome


def small_groups(site: SiteTable, train: Rows, inputs: Iterable[Column], offer: Offer) -> set[str]:
    """Return the keys of those inputs and outcomes that have a small group in the training rows."""
    if offer.min_cell == 1:
        return set()
    design = site.design
    inputs = [column for column in inputs if column.key not in site.only_described]
    columns = [*inputs, train.outcome, *([] if design.time is None else [train.table.columns[design.time]])]
    found = {column.key for column in columns if _has_small_group(column, train, offer.min_cell)}
    if design.outcome in (Outcome.CLASSES, Outcome.SURVIVAL) and _could_pick_rare_label(site, train, offer):
        found.add(design.label)
    return found


def withheld_columns(site: SiteTable, cell: int) -> set[str]:
    """Return the keys of the columns that a study only describes, and of which no figure leaves for a small group."""
    described = (column for column in site.features if column.key in site.only_described)
    return {column.key for column in described if _has_small_group(column, site.train, cell)}


def _has_small_group(column: Column, rows: Rows, cell: int) -> bool:
    filled = rows.where(~gaps(column))
    is_rarely_filled = len(filled.numbers) < len(rows.numbers) and 0 < filled.patient_count < cell
    return is_rarely_filled or singles_out(column.values[filled.numbers], cell, filled.patients)


def _could_pick_rare_label(site: SiteTable, train: Rows, offer: Offer) -> bool:
    """Return whether the job is unsafe for some choice of the rare labels, given the common ones."""
    label, positive = train.label, site.design.positive
    sizes = patients_by_code(label.values[train.numbers], train.patients)
    counts = zip(label.levels, sizes.tolist(), strict=False)
    common = {level: rows for level, rows in counts if rows >= offer.min_cell}
    if common.keys() >= {*label.levels, *site.test.label.levels}:
        return False
    if positive is None or "classes" in offer.chosen:
        return True
    if "positive" not in offer.chosen:
        return False
    has_both_sides = len({level in positive for level in common}) == 2
    return not has_both_sides or 2 * sum(common.values()) < int(sizes.sum())
