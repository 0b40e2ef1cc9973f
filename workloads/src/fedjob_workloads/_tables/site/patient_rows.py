"""Find how many rows a report has to hide, so that none of its cells describes only a few patients.

A report counts rows, and hides small counts. If patients have several rows, a cell of 12 rows may describe only 2
patients. So a site's summary has one factor by which the report raises its threshold: here 6 rows for each patient,
rounded up to 8 so that it tells no patient's number of visits.
"""

import math
from collections.abc import Iterator

import numpy as np

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client.data.dataset import Array
from fedjob_protocol._numerics.patients import has_repeats, patients_by_code, patients_of, usual_value
from fedjob_protocol._tables.summary import MAX_PATIENT_ROWS, MIN_CELL
from fedjob_workloads._tables.site.cells import cells_of, is_binary
from fedjob_workloads._tables.site.data_use import Grouping, Variable
from fedjob_workloads._tables.site.opening.selected_rows import Rows
from fedjob_workloads._tables.site.site_table import SiteTable
from fedjob_workloads._tables.site.small_groups import withheld_columns


def patient_rows(site: SiteTable, train: Rows, test: Rows, limits: Disclosure) -> int | None:
    """Return `SiteSummary.patient_rows`: the most rows per patient in any cell that has few patients, rounded up.

    If no patient is seen twice, the report keeps its threshold, and the result tells how much is known:

    - 0: the parameter ``group`` or ``oneRowPerPatient`` of a table shows that each patient has one row.
    - ``None``: nothing is claimed, since neither is set, or the data are images or texts.
    """
    if not has_repeats(train.patients) and not has_repeats(test.patients):
        is_images_or_texts = bool(site.design.data_set)
        is_stated = site.settings.group is not None or site.settings.one_row_per_patient
        return 0 if is_stated and not is_images_or_texts else None
    few_patients = max(limits.min_cell, MIN_CELL)  # the site's limit, but at least the default one
    most = 1.0
    for cells, patients in _reported_groupings(site, train, test, limits):
        patient_counts = patients_by_code(cells, patients)
        is_small = (patient_counts > 0) & (patient_counts < few_patients)
        rows_per_patient = np.bincount(cells)[is_small] / patient_counts[is_small]
        most = rows_per_patient.max(initial=most)
    power_of_two = 1 << math.ceil(math.log2(most))
    return min(power_of_two, MAX_PATIENT_ROWS)


def _reported_groupings(site: SiteTable, train: Rows, test: Rows, limits: Disclosure) -> Iterator[Grouping]:
    """Yield all ways in which a report divides rows."""
    withheld = withheld_columns(site, limits.min_cell)
    for data_use, rows in site.data_use.by_model(train):
        yield from data_use.reported_counts(rows, test)
        patients = rows.patients
        arms = data_use.reported_arms()  # such as treated and control, if the report describes them apart
        for variable in data_use.reported_variables(rows, withheld):
            for cells in _cells_of_variable(variable, patients):
                yield Grouping(cells, patients)
                if arms is not None:
                    yield Grouping(cells_of([arms, cells]), patients)


def _cells_of_variable(variable: Variable, patients: Array | None) -> Iterator[Array]:
    """Yield the division by missing values, and that by level or by the usual number."""
    values = variable.values
    is_missing = np.isnan(values)
    is_known = ~is_missing
    yield is_missing.astype(int)
    if variable.is_category or is_binary(values[is_known]):
        yield cells_of([values])
        return
    is_usual = values == usual_value(values[is_known], patients_of(patients, is_known))
    is_usual_in_most_rows = 2 * is_usual.sum() > is_known.sum()
    if is_usual_in_most_rows:  # the mean then gives the sum of the other rows, so these form a cell
        yield (is_usual | is_missing).astype(int)
