"""Find the columns by which a job could single out rows at a member.

A column has a small group if fewer than ``statistics.minCell`` patients have one of its levels, differ from its usual
number, or have any value in it. A member refuses a model with such a column, since sums or gradients would show these
patients. The `Offer` says which settings the job has chosen, and which the site's policy. Columns are named by their
keys.

The result never depends on whether a value that the job names is among the rare ones: a refusal would confirm it.
"""

from collections.abc import Iterable

from fedjob_client._datasets.offer import Offer
from fedjob_protocol._numerics.patients import patients_by_code
from fedjob_protocol._tables.summary import Outcome
from fedjob_workloads._tables.formula import tree
from fedjob_workloads._tables.reading.singling_out import singles_out
from fedjob_workloads._tables.reading.table import Column, gaps
from fedjob_workloads._tables.schemas import withheld
from fedjob_workloads._tables.site.opening.selected_rows import Rows
from fedjob_workloads._tables.site.site_table import SiteTable


def small_groups(site: SiteTable, train: Rows, inputs: Iterable[Column], offer: Offer) -> set[str]:
    """Return the keys of those inputs and outcomes that have a small group in the training rows."""
    allows_small_groups = offer.min_cell == 1
    if allows_small_groups:
        return set()
    design = site.design
    columns = [column for column in inputs if column.key not in site.only_described]  # see `withheld_columns`
    columns.append(train.outcome)
    if design.time is not None:
        columns.append(train.table.columns[design.time])
    keys = {column.key for column in columns if _has_small_group(column, train, offer.min_cell)}
    if design.outcome in (Outcome.CLASSES, Outcome.SURVIVAL) and _could_pick_rare_label(site, train, offer):
        keys.add(design.label)
    return keys


def withheld_columns(site: SiteTable, min_cell: int) -> set[str]:
    """Return the keys of the columns that no model uses and that have a small group. No figure of them leaves."""
    if site.sends_true_sums and (clearance := site.design.clearance):
        keys = (column.key for column in site.features)
        return {key for key in keys if withheld.overall(tree.column(key)) in clearance.withheld}
    described = (column for column in site.features if column.key in site.only_described)
    return {column.key for column in described if _has_small_group(column, site.train, min_cell)}


def _has_small_group(column: Column, rows: Rows, min_cell: int) -> bool:
    filled = rows.where(~gaps(column))
    has_missing_values = len(filled.numbers) < len(rows.numbers)
    is_rarely_filled = has_missing_values and 0 < filled.patient_count < min_cell
    return is_rarely_filled or singles_out(column.values[filled.numbers], min_cell, filled.patients)


def _could_pick_rare_label(site: SiteTable, train: Rows, offer: Offer) -> bool:
    """Return whether the job's ``positive`` or ``classes`` could isolate a rare label, whichever labels are rare."""
    label = train.label
    sizes = patients_by_code(label.values[train.numbers], train.patients)
    counts = zip(label.levels, sizes.tolist(), strict=False)
    common = {level: patients for level, patients in counts if patients >= offer.min_cell}
    rare = {*label.levels, *site.test.label.levels} - common.keys()
    if not rare:
        return False
    positive = site.design.positive
    set_by_job = offer.chosen
    if positive is None:  # each rare label is a class of its own
        return True
    if "classes" in set_by_job:  # the error for an unlisted label would tell whether the job has guessed them all
        return True
    if "positive" not in set_by_job:  # the site itself has divided the labels into yes and no
        return False
    # The rare labels are hidden only if both yes and no include a common label, and common labels have most patients.
    sides = {level in positive for level in common}
    are_common_on_both_sides = len(sides) == 2
    are_common_in_majority = 2 * sum(common.values()) >= int(sizes.sum())
    return not (are_common_on_both_sides and are_common_in_majority)
