"""A cohort has the project's rows and columns as the policy reads them, and nothing else."""

from collections import Counter
from dataclasses import asdict

import numpy as np
import pandas as pd
import pytest

from fedjob_agent._projects.cohorts import delete
from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._policy.cohort_state import COHORT_FILE, check_cohort, read_state
from fedjob_client.errors import DataError, RefusedError
from fedjob_workloads._tables.cohort.missing_shares import rounded_share
from fedjob_workloads._tables.cohort.orders import source_of
from fedjob_workloads._tables.cohort.source import SourceTable
from fedjob_workloads._tables.reading.options import FileFormat, Wanted
from fedjob_workloads._tables.reading.reader import read_table
from fedjob_workloads._tables.strict.history import RowHistory
from fedjob_workloads._tables.strict.row_sets import ANALYSED, RowSet
from fedjob_workloads._tables.strict.whole_file import of_cohort
from tests.unit.workloads.tables.cohort.clinic import COLUMNS, Clinic, patients


def read(clinic, **wanted):
    return read_table(clinic.projects / "risk" / COHORT_FILE, FileFormat(), Wanted(**wanted))


@pytest.mark.costly
@pytest.mark.cold
def test_only_the_sample_is_stored_with_its_flow(tmp_path):
    clinic = Clinic(tmp_path, group="mrn")
    state = clinic.freeze(columns=(*COLUMNS, "pulse"), complete=("pulse", "age"), subset="age >= 30")
    eligible = clinic.frame.query("age >= 30")
    sample = eligible.dropna()
    assert clinic.weights() == set(sample.weight)
    assert (state.flow.offered, state.flow.eligible, state.rows) == (200, len(eligible), len(sample))
    assert state.flow.missing == {"age": 0, "pulse": len(eligible) - len(sample)}
    assert state.missing == dict.fromkeys(COLUMNS, 0) | {"pulse": 10}
    stored = clinic.stored_bytes()
    assert b"zebra" not in stored
    assert b"heron" not in stored
    assert {each for each in clinic.frame.weight if np.float64(each).tobytes() in stored} == set(sample.weight)
    assert (clinic.projects / "risk" / COHORT_FILE).stat().st_mode & 0o077 == 0


def test_the_rules_of_the_policy_apply_once_and_the_source_may_go(tmp_path):
    frame = patients().rename(columns={"weight": "WT"}).fillna(999)
    offer = {"weight": {"from": "WT", "factor": 2}, "pulse": {"missingValues": [999]}, "sex": {"values": {"male": "m"}}}
    clinic = Clinic(tmp_path, frame, offer=offer)
    state = clinic.freeze(columns=tuple(offer))
    clinic.file.unlink()
    assert clinic.freeze(columns=tuple(offer), revision=2) == state
    columns = read(clinic).columns
    assert sorted(columns["weight"].values) == sorted(2 * frame.WT)
    assert np.isnan(columns["pulse"].values).sum() == 20
    assert columns["sex"].levels == ("female", "m")


@pytest.mark.parametrize("wanted", [{}, {"categorical": {"ill", "age"}}, {"numeric": {"ill"}}, {"dates": {"seen"}}])
def test_a_job_gets_the_columns_that_the_file_would_give(tmp_path, wanted):
    clinic = Clinic(tmp_path, patients().assign(seen=pd.date_range("2020-01-01", periods=200), blank=np.nan))
    clinic.freeze(columns=tuple(clinic.frame))

    def by_weight(table):
        order = np.argsort(table.columns["weight"].values)
        return [
            {name: value[order] if isinstance(value, np.ndarray) else value for name, value in asdict(column).items()}
            for column in table.columns.values()
        ]

    expected = read_table(clinic.file, FileFormat(), Wanted(**wanted))
    np.testing.assert_equal(by_weight(read(clinic, **wanted)), by_weight(expected))


def test_a_job_cannot_turn_ids_into_categories(tmp_path):
    clinic = Clinic(tmp_path)
    clinic.freeze(columns=("mrn", "age"))
    with pytest.raises(RefusedError, match="'mrn' has identifiers"):
        read(clinic, categorical={"mrn"})


def test_the_order_of_the_source_does_not_matter(tmp_path):
    clinic = Clinic(tmp_path)
    clinic.freeze()
    clinic.export(clinic.frame.sample(frac=1, random_state=1).iloc[:, ::-1], sep=";", decimal=",")
    clinic.freeze("other")
    for key, column in clinic.cohort().table.columns.items():
        np.testing.assert_array_equal(column.values, clinic.cohort("other").table.columns[key].values)


@pytest.mark.parametrize(
    ("fields", "problem"),
    [
        ({"columns": ("age", "ward")}, "offers no column 'ward'"),
        ({"complete": ("pulse",)}, "complete names 'pulse'"),
        ({"subset": "pulse > 80"}, "pulse"),
        ({"subset": "age"}, "no condition"),
        ({"subset": "age >"}, "subset"),
        ({"data": "others"}, "offers no table others"),
    ],
)
def test_a_project_that_does_not_fit_stores_nothing(tmp_path, fields, problem):
    clinic = Clinic(tmp_path, offer=[*COLUMNS, "pulse"])
    with pytest.raises(DataError, match=problem):
        clinic.freeze(**fields)
    assert read_state(clinic.projects / "risk") is None


def test_a_sample_may_be_empty(tmp_path):
    clinic = Clinic(tmp_path, group="mrn")
    assert clinic.freeze(subset="age > 200").missing == {}
    assert read(clinic).rows == 0


def test_a_damaged_or_deleted_cohort_is_refused(tmp_path):
    clinic = Clinic(tmp_path)
    clinic.freeze()
    file = clinic.projects / "risk" / COHORT_FILE
    content = file.read_bytes()
    for damaged in (content[:-100], content.replace(clinic.frame.weight[0].tobytes(), bytes(8))):
        file.write_bytes(damaged)
        with pytest.raises(RefusedError, match="damaged"):
            read(clinic)
    delete(file.parent)
    with pytest.raises(RefusedError, match="no cohort"):
        check_cohort(file.parent, 1)


@pytest.mark.parametrize("order", [1, -1])
def test_the_history_compares_a_cohort_with_jobs_on_its_source(tmp_path, order):
    clinic = Clinic(tmp_path)
    clinic.freeze(subset="age >= 30")
    source = SourceTable(source_of(clinic.policy, "patients"))
    cohort = of_cohort(clinic.cohort())
    one_exchanged = np.flatnonzero(clinic.frame.age >= 30)
    one_exchanged[0] = clinic.frame.age.argmin()
    uses = [(source.whole, [RowSet(ANALYSED, one_exchanged)]), (cohort, [RowSet(ANALYSED, np.arange(cohort.rows))])]
    first, second = uses[::order]
    history = RowHistory(folder=clinic.state, job="job", offer=source.offer, limits=Disclosure())
    history.use(*first)
    with pytest.raises(RefusedError, match="allowSimilarRows"):
        history.use(*second)


@pytest.mark.parametrize("min_cell", [3, 5, 10])
def test_no_share_shows_a_small_count(min_cell):
    assert rounded_share(1, 4 * min_cell, min_cell) is None
    for total in range(4 * min_cell + 1, 450):
        shares = [rounded_share(missing, total, min_cell) for missing in range(total + 1)]
        assert set(shares[: min_cell + 1]) == {0}
        assert set(shares[-min_cell - 1 :]) == {100}
        assert min(Counter(shares).values()) > min_cell
