"""A refusal names the columns whose missing values may cause it, and its advice leads on."""

import numpy as np
import pytest

from fedjob_client.errors import RefusedError
from tests.unit.workloads.tables.pooled.sites import Sites, made_up


@pytest.fixture
def sites(tmp_path):
    """Many patients lack crp, but only one man does. Nobody lacks weight."""
    tables = made_up(rows=200)
    for table in tables:
        table["crp"][np.flatnonzero(table["sex"] == "female")[:25]] = np.nan
    tables[0]["crp"][np.argmax(tables[0]["sex"] == "male")] = np.nan
    return Sites(tmp_path, tables, incomplete=["crp", "weight"])


def test_the_gaps_of_an_earlier_outcome_are_named(sites):
    assert not sites.refusal("crp ~ sex + weight")
    refusal = sites.refusal("ill ~ sex + weight")
    assert "missing values in crp;" in refusal
    assert "weight" not in refusal
    assert "!is.na(crp) in the subset" in refusal
    assert not sites.refusal("ill ~ sex + weight", subset="!is.na(crp)")


@pytest.mark.costly
def test_a_later_column_with_few_gaps_can_be_used_as_advised(sites):
    assert not sites.refusal("sex ~ age")
    assert "missing values in crp;" in sites.refusal("crp ~ sex")
    refusal = sites.refusal("sex ~ age + crp")
    assert "leave out crp" in refusal
    assert "leave out sex" not in refusal
    assert "I(!is.na(crp) & crp > LIMIT)" in refusal
    assert not sites.refusal("sex ~ age + I(!is.na(crp) & crp > 3)")


def test_no_advice_repeats_the_formula(tmp_path):
    tables = made_up()
    tables[0]["a"] = (np.arange(120) < 2) * 1
    sites = Sites(tmp_path, tables)
    for outcome in ("weight", "Surv(weight, ill)"):
        refusal = sites.refusal(f"{outcome} ~ a + strata(.site)")
        assert "each site alone" in refusal
        assert "strata(.site)" not in refusal


@pytest.mark.parametrize("subset", ['sex == "Women"', '"femle" != sex', 'sex %in% c("male", "femle")'])
def test_an_unknown_value_is_answered_with_the_declared_ones(sites, subset):
    with pytest.raises(RefusedError, match="'female', 'male'"):
        sites.ask("ill ~ age", subset=subset)
