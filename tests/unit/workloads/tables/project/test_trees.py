"""The ledger does not list the rows of trees, so each site compares them with the project's other analyses."""

import pandas as pd
import pytest

from tests.unit.workloads.tables.project import sites as harness
from tests.unit.workloads.tables.project.sites import SITES

ALL_ROWS = ("age",)
ALL_BUT_ONE = ("age", "pulse")
STUDY = "pressure ~ age + sex"


@pytest.fixture
def verdict(sites, monkeypatch):
    """Ask for a study by its formula, or for trees on the complete rows of some columns."""
    trees = harness._trees()
    for site in SITES:
        sites.set_limits(site, table={"heldOut": 0, "missing": "Drop"})

    async def ask(asked):
        if asked == STUDY:
            return await sites.verdict(asked)
        monkeypatch.setattr(harness, "_trees", lambda: trees | {"columns": [{"name": name} for name in asked]})
        return await sites.verdict(None)

    return ask


@pytest.mark.costly
@pytest.mark.parametrize(("first", "second"), [(ALL_ROWS, ALL_BUT_ONE), (STUDY, ALL_BUT_ONE), (ALL_BUT_ONE, STUDY)])
async def test_rows_that_differ_by_one_patient_are_refused(verdict, first, second):
    assert (await verdict(first)).clearance
    assert "earlier job" in (await verdict(second)).refusal


@pytest.mark.costly
async def test_equal_rows_are_accepted(verdict):
    for asked in (STUDY, ALL_ROWS, STUDY):
        assert (await verdict(asked)).clearance


@pytest.mark.costly
async def test_trees_and_studies_go_on_after_a_small_refresh(sites):
    for formula in (STUDY, None):
        assert (await sites.verdict(formula)).clearance
    table = harness.patients("north")
    added = table.tail(6).assign(pressure=lambda rows: rows.pressure + 0.05)
    pd.concat([table, added]).to_csv(sites.folder / "north" / "patients.csv", index=False)
    assert (await sites.verdict(STUDY, terms={"refresh": "2026-01-01"})).clearance.last_epoch == 0
    assert (await sites.verdict(None, terms={"refresh": "2026-01-01"})).clearance
