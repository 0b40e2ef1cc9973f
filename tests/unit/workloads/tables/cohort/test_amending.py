"""Amendments are free until a sum has left; afterwards, no difference between two cohorts shows a patient."""

from datetime import date

import numpy as np
import pytest

from fedjob_agent._projects.cohorts import delete
from fedjob_client.errors import DataError
from tests.unit.workloads.tables.cohort.clinic import COLUMNS, LATER, Clinic, patients
from tests.unit.workloads.tables.cohort.test_freezing import read

WIDER = (*COLUMNS, "pulse")
with_and_without_ids = pytest.mark.parametrize("group", ["mrn", None])


def in_use(folder, group="mrn", frame=None):
    clinic = Clinic(folder, frame, group=group)
    clinic.freeze()
    clinic.send_sums()
    return clinic


def assert_refused(clinic, problem, **fields):
    before = clinic.stored_bytes()
    with pytest.raises(DataError, match=problem):
        clinic.freeze(**fields)
    assert clinic.stored_bytes() == before


def test_before_any_sum_the_sample_can_change(tmp_path):
    clinic = Clinic(tmp_path)
    assert clinic.freeze(columns=WIDER, complete=("pulse",)).rows == 180
    assert clinic.freeze(subset="sex == 'male'").version == 2
    assert clinic.weights() == set(clinic.frame.query("sex == 'male'").weight)
    assert "pulse" not in clinic.cohort().table.columns


@pytest.mark.parametrize("fields", [{"complete": ("age",)}, {"subset": "age > 20"}])
def test_afterwards_it_cannot(tmp_path, fields):
    assert_refused(in_use(tmp_path), "cannot change after the first analysis.*give analyses a subset", **fields)


@with_and_without_ids
def test_a_column_is_added_to_the_same_rows(tmp_path, group):
    clinic = in_use(tmp_path, group)
    weights = clinic.cohort().table.columns["weight"].values
    clinic.export(patients(30, seed=2), clinic.frame[::-1])
    assert clinic.freeze(columns=WIDER).flow.offered == 200
    columns = read(clinic).columns
    np.testing.assert_array_equal(columns["weight"].values, weights)
    np.testing.assert_array_equal(columns["pulse"].values, clinic.frame.set_index("weight").pulse[weights])


@with_and_without_ids
def test_no_column_is_added_to_changed_rows(tmp_path, group):
    clinic = in_use(tmp_path, group)
    clinic.frame.loc[3, "age"] += 1
    clinic.export(clinic.frame)
    assert_refused(clinic, "have changed.*refresh", columns=WIDER)


def test_a_dropped_column_is_gone_for_jobs(tmp_path):
    clinic = in_use(tmp_path)
    clinic.file.unlink()
    assert set(clinic.freeze(columns=("age", "ill")).missing) == {"age", "ill"}
    assert set(read(clinic).columns) == {"age", "ill"}


@with_and_without_ids
@pytest.mark.parametrize(("arrivals", "added"), [(4, 0), (5, 5)])
def test_a_refresh_adds_enough_patients_or_none(tmp_path, group, arrivals, added):
    clinic = in_use(tmp_path, group)
    new = patients(arrivals, seed=2)
    clinic.export(new, clinic.frame)
    state = clinic.freeze(refresh=LATER)
    assert (state.rows, state.flow.left_out) == (200 + added, 0)
    cohort = clinic.cohort()
    assert set(cohort.table.columns["weight"].values[cohort.since > 0]) == set(new.weight[:added])
    assert_refused(clinic, "refresh cannot go back.*2031-01-01")


def test_a_refresh_adds_visits_of_known_patients(tmp_path):
    clinic = in_use(tmp_path)
    clinic.export(clinic.frame, clinic.frame[:20])
    assert clinic.freeze(refresh=LATER).rows == 220
    assert np.count_nonzero(clinic.cohort().since) == 20


def test_a_corrected_patient_leaves_with_others_for_good(tmp_path):
    clinic = in_use(tmp_path)
    clinic.frame.loc[3, "age"] += 1
    clinic.export(clinic.frame)
    assert clinic.freeze(refresh=LATER).flow.left_out >= 5
    remaining = clinic.weights()
    assert clinic.frame.weight[3] not in remaining
    new = patients(30, seed=2)
    clinic.export(clinic.frame, new)
    clinic.freeze(refresh=date(2032, 1, 1))
    assert clinic.weights() == remaining | set(new.weight)


def test_without_ids_a_correction_is_refused(tmp_path):
    clinic = in_use(tmp_path, group=None)
    clinic.frame.loc[3, "age"] += 1
    clinic.export(clinic.frame)
    assert_refused(clinic, "without the patients' ids", refresh=LATER)


def test_new_ids_do_not_pass_for_new_patients(tmp_path):
    clinic = in_use(tmp_path)
    clinic.export(clinic.frame.assign(mrn=clinic.frame.mrn + "0000"))
    assert_refused(clinic, "200 of the cohort's 200 rows", refresh=LATER)


def test_equal_rows_without_ids_stay_apart(tmp_path):
    clinic = in_use(tmp_path, group=None, frame=patients().take([*range(200), 0, 1, 2]).drop(columns="mrn"))
    assert clinic.freeze(refresh=LATER).rows == 203


def test_a_new_rule_of_the_policy_applies_only_before_any_sum(tmp_path):
    clinic = in_use(tmp_path)
    clinic.freeze("unused")
    clinic.offer(group="mrn", recode={"weight": {"factor": 2}})
    assert_refused(clinic, "200 rows of the cohort have changed")
    clinic.freeze("unused")
    assert clinic.weights("unused") == set(2 * clinic.frame.weight)
    clinic.export(clinic.frame.assign(weight=clinic.frame.weight / 2))
    assert clinic.freeze().version == 2


def test_a_lost_cohort_is_not_frozen_again(tmp_path):
    clinic = in_use(tmp_path)
    delete(clinic.projects / "risk")
    assert_refused(clinic, "is gone")
