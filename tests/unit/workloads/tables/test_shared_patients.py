"""A project's patients are recognised in other files, and other patients are not taken for them."""

from dataclasses import replace

import numpy as np
import pytest

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._datasets.offer import Offer
from fedjob_workloads._tables.strict.history import OverlapError, ProjectUse, RowHistory
from fedjob_workloads._tables.strict.row_sets import ANALYSED, RowSet
from fedjob_workloads._tables.strict.whole_file import WholeFile

VALUES = {"age": 60, "weight": 400, "ill": 2, "hdl": 3}


def table(seed, rows=2000, first_id=None, values=VALUES):
    random = np.random.default_rng(seed)
    cells = {name: random.integers(count, size=rows).astype(np.uint32) for name, count in values.items()}
    ids = None if first_id is None else np.arange(first_id, first_id + rows, dtype=np.uint64)
    return WholeFile(rows=rows, keys=tuple(cells), keys_in_file=tuple(cells), cells=cells, patients=ids)


def part(file, first_id=None):
    cells = {name: codes[:700] for name, codes in file.cells.items()}
    ids = None if first_id is None else np.arange(first_id, first_id + 700, dtype=np.uint64)
    return replace(file, rows=700, cells=cells, patients=ids)


def is_refused(folder, cohort, file, summed=("age",), data="export"):
    def use(file, data, project=None):
        offer = Offer(own=(), chosen=(), columns=(), label_place=None, min_cell=5, data=data)
        history = RowHistory(folder=folder, job="j", offer=offer, limits=Disclosure(), project=project)
        history.use(file, [RowSet(ANALYSED, np.arange(file.rows))])

    use(cohort, "patients", ProjectUse(key="k", name="risk", columns=("age", "ill")))
    try:
        use(replace(file, summed=frozenset(summed)), data)
    except OverlapError:
        return True
    return False


@pytest.mark.parametrize(("first_id", "new_id"), [(None, None), (0, 0), (0, 5000), (0, None), (None, 0)])
def test_some_of_the_patients_are_found_under_another_name_and_other_ids(tmp_path, first_id, new_id):
    cohort = table(0, first_id=first_id)
    assert is_refused(tmp_path / "a", cohort, part(cohort, new_id))
    assert not is_refused(tmp_path / "b", cohort, part(cohort, new_id), summed=["hdl"])


@pytest.mark.parametrize(("ids", "data"), [((None, None), "export"), ((0, 5000), "export"), ((0, 5000), "patients")])
def test_other_patients_with_some_equal_rows_are_not_the_projects(tmp_path, ids, data):
    assert not is_refused(tmp_path, table(0, first_id=ids[0]), table(1, 1500, ids[1]), data=data)


def test_where_most_rows_look_alike_only_ids_tell_the_patients_apart(tmp_path):
    few = {"age": 5, "ill": 2}
    assert is_refused(tmp_path / "a", table(0, values=few), table(1, 700, values=few))
    assert not is_refused(tmp_path / "b", table(0, first_id=0, values=few), table(1, 700, 5000, values=few))


def test_another_table_of_the_same_patients_counts_only_with_a_column_of_the_project(tmp_path):
    visits = table(1, 700, first_id=0, values={"age": 60, "ldl": 90})
    assert is_refused(tmp_path / "a", table(0, first_id=0), visits)
    assert not is_refused(tmp_path / "b", table(0, first_id=0), visits, summed=["ldl"])


def test_a_renamed_column_is_still_the_projects(tmp_path):
    renamed = replace(part(table(0)), keys=("years", "weight", "ill", "hdl"))
    assert is_refused(tmp_path, table(0), renamed, summed=["years"])


def test_an_export_that_cannot_be_compared_is_taken_for_the_same_patients(tmp_path):
    assert is_refused(tmp_path, table(0), table(1, 700, values={"age": 60, "ldl": 90}), data="patients")
