"""A trial gives the verdicts of a list in its order, and leaves the project as it was."""

import sqlite3
from contextlib import closing

import pytest

from fedjob_client.errors import RefusedError
from tests.integration.disclosure.patients import patients, with_women
from tests.support.disclosure.project import LocalProject

OLDER = "marker ~ I(age > 50)"
NEARLY = "marker ~ I(age > 51)"


@pytest.fixture
def project(tmp_path):
    table = patients()
    table.loc[0, "age"] = 51
    return LocalProject(tmp_path, table)


def test_a_trial_has_the_verdicts_of_the_real_analyses(project):
    formulas = (OLDER, NEARLY, "marker ~ sex")
    tried = project.tried(*formulas)
    assert [refusal is None for refusal in tried] == [True, False, True]
    assert tried == [project.ask(formula).refusal for formula in formulas]


def test_a_trial_uses_up_nothing_and_opens_no_table(project, tmp_path):
    assert project.tried(OLDER) == [None]
    for site, member in project.analyses[-1].members.items():
        assert not (tmp_path / site / "projects/risk/history.json").exists()
        with closing(sqlite3.connect(tmp_path / site / "_used_rows.sqlite")) as used_rows:
            assert used_rows.execute("SELECT name FROM sqlite_master").fetchall() == []
        for opening in (member.screener.commit, member.screener.open_committed, lambda table=member.table: table.site):
            with pytest.raises(RefusedError, match="have not accepted"):
                opening()
    assert project.tried(NEARLY, trial="second") == [None]
    project.fit(NEARLY)


def test_a_later_trial_follows_the_real_history_and_keeps_it(project, tmp_path):
    project.fit(OLDER)
    stored = [file.read_bytes() for file in tmp_path.glob("*/projects/risk/history.json")]
    refused, passed = project.tried(NEARLY, "marker ~ sex")
    assert ("age > 51" in refused, passed) == (True, None)
    assert [file.read_bytes() for file in tmp_path.glob("*/projects/risk/history.json")] == stored


def test_a_refusal_by_site_names_the_term_but_no_site(tmp_path):
    project = LocalProject(tmp_path, with_women(patients(), east=2))
    (refusal,) = project.tried("Surv(marker, ill) ~ ward + sex + strata(.site)")
    assert "sex could set apart a few patients at some site; leave out sex" in refusal
    assert not any(word in refusal for word in ("east", " ward", "merge levels"))
