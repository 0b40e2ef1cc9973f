"""A cohort's life in a real federation, whose sites have a file without ids, SQLite and PostgreSQL."""

import sqlite3
from contextlib import closing

import pandas as pd
import pytest
import statsmodels.formula.api as smf

from fedjob_workloads._tables.reading.frozen import load_cohort
from tests.support.heart_analyses import assert_same_estimates, estimates_of
from tests.support.postgres import PASSWORD, running_postgres
from tests.support.projects import served_project
from tests.unit.workloads.tables.cohort.clinic import patients

pytestmark = [pytest.mark.integration, pytest.mark.slow]

QUERY = ("--set", "data.patients.query=SELECT * FROM admissions")
FORMULA = "weight ~ age + sex"


def assert_fits(team, rows, formula=FORMULA):
    fit = smf.ols(formula, rows).fit()
    assert_same_estimates(estimates_of(team.project().fit(formula)), zip(fit.params, fit.bse, strict=True))


def frozen_weights(team):
    cohorts = [load_cohort(agent.state / "_federation/projects/heart-risk") for agent in team.agents.values()]
    return {weight for cohort in cohorts for weight in cohort.table.columns["weight"].values}  # noqa: PD011 - not pandas


def test_analyses_go_on_through_lost_sources_withdrawals_and_a_refresh(tmp_path):
    north, south, east = (patients(seed=seed) for seed in (1, 2, 3))
    file, database = tmp_path / "north.csv", tmp_path / "south.db"

    def export(north, south, east):
        north.drop(columns="mrn").to_csv(file, index=False)
        with closing(sqlite3.connect(database)) as connection:
            south.to_sql("admissions", connection, index=False)
        server.load("admissions", east)

    with running_postgres() as server:
        export(north, south, east)
        sources = {"north": file, "south": (database, *QUERY), "east": (server.url, *QUERY)}
        with served_project(tmp_path, sources, subset="age >= 25") as team:
            file.unlink()
            database.unlink()
            server.run("DROP TABLE admissions")
            rows = pd.concat([north, south, east]).query("age >= 25")
            assert_fits(team, rows)

            first, last = rows.iloc[0], rows.iloc[-1]
            told = team.agents["north"].command("forget", "patients", f"age={first.age}", f"weight={first.weight}")
            assert "heart-risk: The patient is deleted (1 row). To hide the change" in told.stdout
            team.agents["east"].command("forget", "patients", last.mrn)
            rows = rows[rows.weight.isin(frozen_weights(team))]
            assert not {first.mrn, last.mrn} & set(rows.mrn)
            assert_fits(team, rows)

            new = [patients(80, seed) for seed in (4, 5, 6)]
            export(*map(pd.concat, zip((north, south, east), new, strict=True)))
            team.propose(refresh="2031-01-01", columns=[*team.proposal["columns"], "ward"])
            team.approve()
            assert_fits(team, pd.concat([rows, *new]).query("age >= 25"), f"{FORMULA} + ward")

    for written in filter(lambda path: path.is_file() and path != database, tmp_path.rglob("*")):
        content = written.read_bytes()
        assert PASSWORD.encode() not in content, written
        assert b"zebra" not in content, written
        assert b"admissions" not in content or written.relative_to(tmp_path).parts[0] in sources, written
