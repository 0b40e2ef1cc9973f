"""A site judges each study together with all earlier ones on the same data set."""

import shutil
import sqlite3
from contextlib import closing

import numpy as np
import pytest

from fedjob_agent._checks.member import disclosures
from fedjob_client._policy.admission import permitted
from fedjob_client._policy.pending_rows import PendingRows
from fedjob_client._program.loading import JobLoader
from fedjob_client.errors import RefusedError
from fedjob_client.settings import Settings
from fedjob_workloads._tables.strict.studies import FILE
from tests.unit.client.policy.strict_member import ACCEPTED, SMALL, Member, patients, study

COMBINED = "statistics.allowSimilarRows: together with earlier studies, "
ABOVE, BELOW = "weight > 77.77", "weight < 77.77"
"""Only row 7 is in neither."""


def table(rows=240):
    columns = patients(rows)
    marker = np.random.default_rng(5).normal(50, 9, rows).round(2)
    return {name: columns[name] for name in ("age", "weight", "arm", "ill")} | {"marker": marker}


def with_means(folder, columns=None, **policy):
    """Take the mean of all and of two parts of `ABOVE`, so that no single group is nearly that of a later study."""
    member = Member(folder, columns or table(), remembers=True, **policy)
    assert member.answer("marker ~ 1") == ACCEPTED
    assert member.answer("marker ~ 1", subset="weight > 88") == ACCEPTED
    heavy = study("marker ~ 1", subset=f"{ABOVE} & weight <= 88").model_copy(update={"job_name": "heavy"})
    assert member.answer(heavy) == ACCEPTED
    return member


@pytest.mark.parametrize(
    ("formula", "settings", "term"),
    [
        ("marker ~ 1", {"subset": BELOW}, "the choice of rows"),
        (f"ill ~ I({BELOW})", {}, f"I({BELOW})"),
        ("marker ~ age", {"by": "light", "derived": [{"name": "light", "expression": BELOW}]}, "by light"),
    ],
)
def test_a_further_study_may_not_leave_one_patient_over(tmp_path, caplog, formula, settings, term):
    member = with_means(tmp_path)
    answer = member.answer(formula, **settings)
    assert answer.startswith(f"{COMBINED}{term} could set apart fewer than 5 patients")
    assert "heavy" not in answer
    assert "together with the study heavy, accepted at" in caplog.text
    assert member.answer("marker ~ 1", subset="weight <= 77.77") == ACCEPTED
    assert member.answer("ill ~ age + arm", subset="weight < 70") == ACCEPTED


def test_the_ledger_reads_columns_that_the_present_study_lacks(tmp_path):
    columns = table()
    member = with_means(tmp_path, columns | {"light": (columns["weight"] < 77.77) * 1})
    assert member.answer("marker ~ light").startswith(f"{COMBINED}light")


@pytest.mark.parametrize("path", ["rows.csv", "copy.csv"])
def test_another_name_or_a_copy_has_the_same_ledger(tmp_path, path):
    with_means(tmp_path)
    shutil.copy(tmp_path / "rows.csv", tmp_path / "copy.csv")
    member = Member(tmp_path, table(), remembers=True, data={"alias": {"name": "table", "path": path}})
    job = study("marker ~ 1", subset=BELOW)
    assert member.answer(job.model_copy(update={"data": job.data.model_copy(update={"name": "alias"})})).startswith(
        COMBINED
    )


def test_another_data_set_has_a_ledger_of_its_own(tmp_path):
    with_means(tmp_path)
    member = Member(tmp_path, table(400), remembers=True)
    (tmp_path / "rows.csv").rename(tmp_path / "other.csv")
    member = Member(tmp_path, table(), remembers=True, data={"other": {"name": "table", "path": "other.csv"}})
    job = study("marker ~ 1", subset=BELOW)
    assert member.answer(job.model_copy(update={"data": job.data.model_copy(update={"name": "other"})})) == ACCEPTED


@pytest.mark.parametrize("exception", ["allowSimilarRows", "allowSmallGroups"])
def test_a_study_under_an_exception_counts_later_and_blocks_nothing_else(tmp_path, exception):
    assert with_means(tmp_path, statistics={exception: True}).answer("marker ~ 1", subset=BELOW) == ACCEPTED
    member = Member(tmp_path, table(), remembers=True)
    assert member.answer("ill ~ age + arm") == ACCEPTED
    assert member.answer("ill ~ 1", subset=ABOVE) == ACCEPTED
    assert member.answer("ill ~ 1", subset=BELOW).startswith(COMBINED)


def test_studies_go_on_in_a_grown_table_until_they_meet_in_a_new_patient(tmp_path):
    columns = {name: values[::-1] for name, values in table().items()}  # the patient between comes last
    member = with_means(tmp_path, {name: values[:200] for name, values in columns.items()})
    assert member.answer("marker ~ 1", subset=BELOW) == ACCEPTED
    member.write(columns)
    for _ in range(2):
        assert member.answer("marker ~ 1", subset=BELOW) == ACCEPTED
        assert member.answer("ill ~ age + arm") == ACCEPTED
    assert member.answer("marker ~ 1", subset=ABOVE).startswith(COMBINED)


def test_a_column_that_is_gone_blocks_no_study(tmp_path):
    columns = table()
    member = with_means(tmp_path, columns)
    del columns["weight"]
    member.write(columns)
    assert member.answer("marker ~ age + arm") == ACCEPTED


def test_a_covariate_with_missing_values_can_be_added(tmp_path):
    columns = table()
    lacking = [*np.flatnonzero(columns["arm"] == "drug")[20:22], *np.flatnonzero(columns["arm"] == "placebo")[20:30]]
    columns["bmi"] = np.where(
        np.isin(np.arange(240), lacking), "", (columns["weight"] / 3 + columns["age"] % 7).astype(str)
    )
    member = with_means(tmp_path, columns)
    assert member.answer("marker ~ arm") == ACCEPTED
    assert member.answer("marker ~ arm + bmi") == ACCEPTED
    assert member.answer(f"ill ~ I({BELOW}) + age").startswith(COMBINED)


def test_a_check_and_a_study_without_a_task_use_up_nothing(tmp_path):
    member = Member(tmp_path, table(), remembers=True)
    assert member.answer("marker ~ 1") == ACCEPTED
    above, below = (permitted(member.site, study("marker ~ 1", subset=subset)) for subset in (ABOVE, BELOW))
    settings = Settings(site=member.site, server_urls=("http://127.0.0.1",), state_dir=member.state)
    disclosures(member.site, above, state=lambda: member.state)
    waiting = PendingRows()
    JobLoader(above, settings, pending=waiting).load(above)

    assert member.answer("marker ~ 1", subset=BELOW) == ACCEPTED
    with pytest.raises(RefusedError, match=COMBINED):
        waiting.commit()
    with pytest.raises(RefusedError, match=COMBINED):
        disclosures(member.site, above, state=lambda: member.state)
    assert disclosures(member.site, below, state=lambda: member.state)


def test_a_damaged_entry_refuses_studies(tmp_path):
    member = with_means(tmp_path)
    with closing(sqlite3.connect(member.state / FILE)) as database, database:
        database.execute("UPDATE studies SET entry = '{}'")
    assert "an entry is damaged" in member.answer("ill ~ age")


def test_a_rare_pair_of_factors_is_refused_without_naming_a_level(tmp_path):
    columns = table()
    is_smoker = (columns["arm"] == "drug") & (columns["age"] > 50)
    is_smoker[np.flatnonzero(columns["arm"] == "placebo")[0]] = True
    member = Member(tmp_path, columns | {"smoking": np.where(is_smoker, "daily", "never")})
    answer = member.answer("ill ~ arm + smoking + weight")
    assert answer.startswith(f"{SMALL}arm with smoking could set apart")
    assert "daily" not in answer
    assert member.answer("marker ~ arm + smoking + weight") == ACCEPTED  # a linear fit only counts that patient
