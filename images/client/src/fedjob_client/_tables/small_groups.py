"""Find the columns by which a job could single out rows of a member's table.

A column has a *small group* if fewer than ``statistics.minCell`` patients have one of its levels, differ from its
usual number, or have any value in it. A member refuses a model with such a column, since sums or gradients would show
these patients. The `Offer` says which settings the job has chosen, and which the site's policy.

The result never depends on whether a value that the job names is among the rare ones: a refusal would confirm it.
"""

from collections.abc import Iterable

from fedjob_client._datasets.groups import singles_out
from fedjob_client._datasets.offer import Offer
from fedjob_client._datasets.reading.table import Column
from fedjob_client._tables.cells import gaps
from fedjob_client._tables.site_table import Rows, SiteTable
from fedjob_protocol._numerics.patients import patients_by_code
from fedjob_protocol._tables.summary import Outcome


def small_groups(site: SiteTable, train: Rows, inputs: Iterable[Column], offer: Offer) -> set[str]:
    """Return the keys of those inputs and outcomes that have a small group in the training rows."""
    if offer.min_cell == 1:
        return set()
    design = site.design
    columns = [column for column in inputs if column.key not in site.only_described]
    columns.append(train.outcome)
    if design.time is not None:
        columns.append(train.table.columns[design.time])
    keys = {column.key for column in columns if _has_small_group(column, train, offer.min_cell)}
    if design.outcome in (Outcome.CLASSES, Outcome.SURVIVAL) and _could_pick_rare_label(site, train, offer):
        keys.add(design.label)
    return keys


def withheld_columns(site: SiteTable, min_cell: int) -> set[str]:
    """Return the keys of the columns that no model uses and that have a small group. No figure of them leaves."""
    described = (column for column in site.features if column.key in site.only_described)
    return {column.key for column in described if _has_small_group(column, site.train, min_cell)}


def _has_small_group(column: Column, rows: Rows, min_cell: int) -> bool:
    filled = rows.where(~gaps(column))
    is_rarely_filled = len(filled.numbers) < len(rows.numbers) and 0 < filled.patient_count < min_cell
    return is_rarely_filled or singles_out(column.values[filled.numbers], min_cell, filled.patients)


def _could_pick_rare_label(site: SiteTable, train: Rows, offer: Offer) -> bool:
    """Return whether the job is unsafe for some choice of the rare labels, given the common ones."""
    label = train.label
    sizes = patients_by_code(label.values[train.numbers], train.patients)
    counts = zip(label.levels, sizes.tolist(), strict=False)
    common = {level: patients for level, patients in counts if patients >= offer.min_cell}
    rare = {*label.levels, *site.test.label.levels} - common.keys()
    if not rare:
        return False
    positive = site.design.positive
    if positive is None or "classes" in offer.chosen:  # a rare label is a class, or the job's list would test for it
        return True
    if "positive" not in offer.chosen:  # the site itself has divided the labels into yes and no
        return False
    # The rare labels hide among the common ones only if these are on both sides, and have most patients.
    sides = {level in positive for level in common}
    return len(sides) < 2 or 2 * sum(common.values()) < int(sizes.sum())
