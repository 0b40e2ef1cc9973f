"""A project judges a derived column by its definition."""

import numpy as np
import pytest

from tests.unit.workloads.tables.pooled.sites import Sites, made_up


@pytest.mark.slow
@pytest.mark.parametrize(
    ("definition", "settings"),
    [
        ("age >= 50", {"formula": "ill ~ x * sex", "by": "x"}),
        ("age >= 50", {"formula": "ill ~ sex", "subset": "!x"}),
        ("ifelse(age >= 50, 1, 0)", {"formula": "ill ~ x", "by": "x"}),
        ('ifelse(age > 60, "Old", ifelse(age > 45, "Mid", "Young"))', {"formula": "ill ~ x", "subset": 'x != "Old"'}),
        ('ifelse(age > 60, "old", sex)', {"formula": "ill ~ x"}),
        ("ifelse(a == 1, 1, 2 * b)", {"formula": "x ~ age", "positive": [2]}),
        ("weight / age", {"formula": "ill ~ sex", "describe": ["x"]}),
        ("pmin(age, weight, na.rm = TRUE)", {"formula": "ill ~ x"}),
    ],
)
def test_ordinary_uses_are_accepted(tmp_path, definition, settings):
    sites = Sites(tmp_path, made_up(rows=300))
    assert not sites.refusal(derived={"x": definition}, **settings)


@pytest.mark.costly
def test_a_name_adds_nothing_to_the_ledger_and_hides_nothing_from_it(tmp_path):
    tables = made_up(rows=200)
    tables[0]["age"][0] = 50
    sites = Sites(tmp_path, tables)
    ledger = sites.ask("ill ~ I(age > 50)").ledger
    assert sites.ask("ill ~ older", derived={"older": "age > 50"}).ledger.columns == ledger.columns
    assert sites.refusal("ill ~ older", derived={"older": "age >= 50"})
    assert "groups" in sites.ask("ill ~ 1", derived={"x": 'ifelse(age >= 50, "a", "b")'}, by="x").withheld
    described = sites.ask("ill ~ 1", derived={"x": "(age >= 50) + weight / 1e4"}, describe=["x"])
    assert described.refusal or described.withheld


@pytest.mark.costly
@pytest.mark.parametrize(("gaps", "is_refused"), [(1, True), (40, False)])
def test_two_analyses_with_na_rm_cannot_isolate_the_gaps(tmp_path, gaps, is_refused):
    tables = made_up(rows=300)
    for table in tables:
        table["weight"][:gaps] = np.nan
    sites = Sites(tmp_path, tables, incomplete=["weight"])
    assert not sites.refusal("ill ~ pmin(weight, age, na.rm = TRUE)")
    # The minimum plus the maximum, less both columns, is the age of the patients without a weight.
    assert bool(sites.refusal("ill ~ pmax(weight, age, na.rm = TRUE)")) == is_refused
