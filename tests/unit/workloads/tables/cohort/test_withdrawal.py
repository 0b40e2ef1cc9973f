"""A patient who withdraws is gone from every cohort, and stays out."""

import itertools
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from fedjob_agent._projects.cohorts import resume
from fedjob_client._policy.cohort_state import COHORT_FILE, check_cohort
from fedjob_client.errors import DataError, RefusedError
from fedjob_workloads._tables.cohort import changes
from tests.unit.workloads.tables.cohort.clinic import LATER, Clinic, patients

ID = "zebra-1-7"
PATIENT = patients().iloc[7]
VALUES = (f"Age={PATIENT.age}", f"weight={PATIENT.weight}0", f"sex={PATIENT.sex.upper()}", f"ill={PATIENT.ill}")
OTHERS = set(patients().weight) - {PATIENT.weight}


def with_two_projects(folder, **entry):
    clinic = Clinic(folder, **entry)
    clinic.freeze()
    clinic.freeze("other", columns=("weight", "ward"))
    return clinic


def assert_gone(clinic):
    assert clinic.weights() == clinic.weights("other") == OTHERS
    for trace in (ID.encode(), PATIENT.weight.tobytes(), np.float32(PATIENT.weight).tobytes()):
        assert trace not in clinic.stored_bytes()


@pytest.mark.costly
@pytest.mark.parametrize("source", ["same", "without the patient", "gone"])
@pytest.mark.parametrize(("group", "words"), [("mrn", [ID]), ("mrn", VALUES), (None, VALUES)])
def test_the_patient_leaves_every_cohort_and_never_returns(tmp_path, group, words, source):
    clinic = with_two_projects(tmp_path, group=group)
    if source == "gone":
        clinic.file.unlink()
    elif source == "without the patient":
        clinic.export(clinic.frame.drop(7))
    assert [removal.rows for removal in clinic.forget(*words).values()] == [1, 1]
    assert_gone(clinic)
    with pytest.raises(RefusedError, match="changed during the analysis"):
        check_cohort(clinic.projects / "risk", 1)
    check_cohort(clinic.projects / "risk", 2)

    clinic.export(clinic.frame[::-1].assign(height=np.arange(200) % 37 + 150))
    clinic.freeze(refresh=LATER)
    clinic.freeze("third")
    assert clinic.weights() == clinic.weights("third") == OTHERS


def test_a_column_that_is_not_offered_can_name_the_patient(tmp_path):
    clinic = with_two_projects(tmp_path, offer=["age", "weight", "sex", "ill", "ward"])
    clinic.forget(f"mrn={ID}")
    assert_gone(clinic)
    assert not any(removal.rows or removal.doubt for removal in clinic.forget(f"mrn={ID}").values())


def test_all_visits_go_and_a_rare_value_with_them(tmp_path):
    frame = pd.concat([patients(), patients().assign(weight=lambda rows: rows.weight + 100)])
    frame.loc[7, "ward"] = "kestrel"
    clinic = with_two_projects(tmp_path, frame=frame, group="mrn")
    assert clinic.forget(*VALUES)["other"].rows == 2
    assert b"kestrel" not in clinic.stored_bytes()


@pytest.mark.parametrize(
    ("words", "problem"),
    [
        ([ID], "no column of ids"),
        (["sex=male"], r"\d+ patients have these values"),
        (["age=500"], "no such patient"),
        (["age=old"], "no such patient"),
        (["aeg=50"], "no column 'aeg'"),
        (["age=50", "age=51"], "one patient at a time"),
    ],
)
def test_an_unclear_patient_changes_nothing(tmp_path, words, problem):
    clinic = with_two_projects(tmp_path)
    before = clinic.stored_bytes()
    with pytest.raises(DataError, match=problem):
        clinic.forget(*words)
    assert clinic.stored_bytes() == before


def test_a_corrected_row_without_id_is_not_taken_for_absent(tmp_path):
    clinic = with_two_projects(tmp_path)
    clinic.frame.loc[7, "pulse"] += 1
    clinic.export(clinic.frame)
    assert "the table has changed" in clinic.forget(f"mrn={ID}")["risk"].doubt
    clinic.forget(*VALUES)
    assert_gone(clinic)


def test_a_corrected_row_without_id_does_not_return(tmp_path):
    clinic = with_two_projects(tmp_path)
    clinic.forget(*VALUES)
    clinic.frame.loc[7, "pulse"] += 1
    clinic.export(clinic.frame)
    with pytest.raises(DataError, match="without the patients' ids"):
        clinic.freeze(refresh=LATER)


def test_after_a_sum_further_patients_hide_the_change(tmp_path):
    clinic = with_two_projects(tmp_path, group="mrn")
    clinic.send_sums()
    removal = clinic.forget(ID)["risk"]
    remaining = clinic.weights()
    assert len(OTHERS - remaining) == removal.further_patients >= 4
    assert clinic.weights("other") == OTHERS
    hidden = clinic.frame.set_index("weight").mrn[min(OTHERS - remaining)]
    assert clinic.forget(hidden)["risk"].rows == 0
    clinic.freeze(refresh=LATER)
    assert clinic.weights() == remaining


def test_if_nothing_hides_it_the_patient_goes_and_the_project_pauses(tmp_path):
    frame = patients().assign(sex="male")
    frame.loc[7, "sex"] = "female"
    clinic = with_two_projects(tmp_path, frame=frame, group="mrn")
    clinic.send_sums()
    assert clinic.forget(ID)["risk"].is_paused
    with pytest.raises(RefusedError, match="paused"):
        check_cohort(clinic.projects / "risk", 2)
    resume(clinic.projects / "risk")
    check_cohort(clinic.projects / "risk", 2)
    assert_gone(clinic)


def test_a_damaged_cohort_does_not_hold_up_the_others(tmp_path):
    clinic = with_two_projects(tmp_path, group="mrn")
    (clinic.projects / "other" / COHORT_FILE).write_bytes(b"")
    assert "cannot be read" in clinic.forget(ID)["other"].doubt
    assert clinic.weights() == OTHERS


@pytest.mark.parametrize("writes", [1, 2, 3])
def test_an_interrupted_withdrawal_stops_all_analyses_and_is_completed(tmp_path, monkeypatch, writes):
    clinic = with_two_projects(tmp_path, group="mrn")
    count, rename = itertools.count(), Path.replace

    def until_killed(*files):
        if next(count) == writes:
            raise SystemExit
        return rename(*files)

    cohort = (clinic.projects / "risk" / COHORT_FILE).read_bytes()
    monkeypatch.setattr(Path, "replace", until_killed)
    with pytest.raises(SystemExit):
        clinic.forget(ID)
    (clinic.projects / "other" / f"{COHORT_FILE}.new").write_bytes(cohort)
    for name in ("risk", "other"):
        with pytest.raises(RefusedError):
            check_cohort(clinic.projects / name, 1)
    changes.finish_withdrawals(clinic.projects)
    assert_gone(clinic)
    check_cohort(clinic.projects / "risk", 2)
