"""No series of analyses, withdrawals and refreshes gives a weight that selects a few patients."""

import numpy as np
import pytest

from fedjob_workloads._tables.pooled import withdrawal
from fedjob_workloads._tables.pooled.algebra import scaled
from fedjob_workloads._tables.pooled.isolation import IsolationSearch
from fedjob_workloads._tables.pooled.withdrawal import hiding_set
from tests.unit.workloads.tables.pooled.sites import LEVELS, Sites, made_up
from tests.unit.workloads.tables.pooled.test_rules import SMALL, with_a


def isolates(weights, min_cell=5, owners=None):
    matrix = scaled(np.array(weights, dtype=float).T)
    owners = np.arange(len(matrix)) if owners is None else owners
    return bool(IsolationSearch(min_cell, work=np.inf).isolated(matrix, owners))


@pytest.mark.costly
@pytest.mark.parametrize(("min_cell", "visits"), [(5, 1), (10, 1), (5, 3)])
def test_work_goes_on_after_a_withdrawal_that_others_hide(tmp_path, min_cell, visits):
    owners = np.arange(300) // visits
    tables = [table | {"patient": np.char.add("P-", owners.astype(str))} for table in made_up(rows=300)]
    for table in tables:
        table["crp"][np.arange(300) % 5 > 0] = 0
    sites = Sites(tmp_path, tables, group="patient", min_cell=min_cell)
    assert not sites.refusal("ill ~ age + a + crp")
    left_out = sites.hiding(0, row=0)
    assert left_out[0]
    assert np.array_equal(left_out, np.isin(owners, owners[left_out]))
    assert 2 * min_cell * visits <= left_out.sum() <= 100
    weights = [np.ones(300), *(tables[0][name] for name in ("ill", "age", "a", "crp"))]
    assert not isolates([weight[left_out] for weight in weights], min_cell, owners[left_out])
    sites.leave_out(0, left_out)
    assert not sites.refusal("ill ~ age + a + crp + sex")


@pytest.mark.slow_except("150")
@pytest.mark.costly
@pytest.mark.parametrize("rows", [150, 3000])
def test_each_patient_of_a_set_would_have_caused_the_same_change(tmp_path, rows):
    tables = made_up(rows=rows)
    tables[0]["a"] = (np.arange(rows) % 15 == 0).astype(int)
    sites = Sites(tmp_path, tables)
    assert not sites.refusal("weight ~ ill + sex + a + factor(stage)")
    left_out = sites.hiding(0, row=0)
    for row in np.flatnonzero(left_out)[1::8]:
        assert np.array_equal(sites.hiding(0, row), left_out)
    for name in ("ill", "sex", "a", "stage"):
        assert all((tables[0][name][left_out] == level).sum() >= 5 for level in LEVELS[name])


@pytest.mark.costly
def test_those_who_are_left_out_do_not_resemble_the_patient(tmp_path):
    sites = Sites(tmp_path, made_up(rows=1000))
    assert not sites.refusal("ill ~ sex + age")
    ill = sites.tables[0]["ill"]
    shares = [ill[sites.hiding(0, row)].mean() for row in np.flatnonzero(ill)[:10]]
    assert np.mean(shares) == pytest.approx(ill.mean(), abs=0.08)


def test_several_patients_leave_in_one_set(tmp_path):
    sites = Sites(tmp_path, made_up(rows=300))
    assert not sites.refusal("ill ~ sex + age")
    left_out = hiding_set(sites.ledger, sites.rows[0], np.arange(300) < 25, 5)
    assert left_out[:25].all()
    assert left_out.sum() < 60


@pytest.mark.parametrize(("limit", "value"), [("_WORK_OF_DEALING", 1e6), ("_LARGEST_SHARE", 0.05)])
def test_no_set_is_found_beyond_a_limit(tmp_path, monkeypatch, limit, value):
    sites = Sites(tmp_path, made_up())
    assert not sites.refusal("ill ~ sex + age")
    monkeypatch.setattr(withdrawal, limit, value)
    assert sites.hiding(0, row=0) is None


def test_a_patient_whom_the_quick_search_misses_is_not_passed_as_hidden(tmp_path, monkeypatch):
    monkeypatch.setattr(withdrawal, "_TRIES", 0)
    monkeypatch.setattr(withdrawal, "_WORK_OF_A_GLANCE", 0)
    sites = Sites(tmp_path, with_a([3, 40, 40]))
    assert not sites.refusal("weight ~ a")
    assert sites.hiding(0, row=0) is None


def test_a_patient_goes_alone_if_no_sum_has_them(tmp_path):
    sites = Sites(tmp_path, made_up())
    assert sites.hiding(0, row=0).sum() == 1
    assert not sites.refusal("ill ~ age")
    sites.refresh(made_up(seed=1))
    assert sites.hiding(0, row=200).sum() == 1


def test_without_a_ledger_all_columns_count(tmp_path):
    sites = Sites(tmp_path, made_up(rows=300))
    left_out = hiding_set(None, sites.rows[0], np.arange(300) == 0, 5)
    assert not isolates([sites.tables[0][name][left_out] for name in ("ill", "a", "b", "stage", "age", "crp")])


def test_nobody_hides_one_of_three_in_a_group(tmp_path):
    sites = Sites(tmp_path, with_a([3, 40, 40]))
    assert not sites.refusal("weight ~ a")
    assert sites.hiding(0, row=0) is None


@pytest.mark.costly
@pytest.mark.parametrize(("counts", "formula"), [((7, 40, 1), "weight ~ a"), ((7, 40, 0), "weight ~ a + .site")])
def test_a_project_pauses_if_the_remaining_patients_are_too_few(tmp_path, counts, formula):
    sites = Sites(tmp_path, with_a(counts))
    assert not sites.refusal(formula)
    sites.leave_out(0, np.arange(120) < 6)
    assert sites.ask("weight ~ b").is_paused
    assert sites.ask("weight ~ b", is_exception=True).is_paused
    assert not sites.refusal("weight ~ b", is_resumed=True)
    assert SMALL in sites.refusal("crp ~ a")
    sites.leave_out(1, sites.hiding(1, row=100))
    assert not sites.refusal("weight ~ b")


def test_a_higher_limit_applies_to_earlier_columns(tmp_path):
    sites = Sites(tmp_path, with_a([4, 4, 4]))
    assert not sites.refusal("weight ~ a")
    sites.min_cell = 10
    assert sites.ask("crp ~ a").is_paused


@pytest.mark.costly
@pytest.mark.parametrize("sites_with_new_rows", [0, 1, 3])
def test_a_refresh_may_not_add_one_patient_to_a_group(tmp_path, sites_with_new_rows):
    sites = Sites(tmp_path, made_up(seed=1))
    assert not sites.refusal("weight ~ a + b")
    sites.refresh(with_a([1, 0, 0])[:sites_with_new_rows])
    assert not sites.refusal("weight ~ b")
    assert bool(sites.refusal("weight ~ a")) == bool(sites_with_new_rows)


@pytest.mark.slow_except("0", "1")
@pytest.mark.costly
@pytest.mark.parametrize("seed", range(4))
def test_no_observer_can_combine_the_weights_of_a_random_series(tmp_path, seed):
    random = np.random.default_rng(seed)
    tables = made_up(sites=4, rows=70, seed=seed)
    sites = Sites(tmp_path, tables)
    pooled = {name: np.concatenate([table[name] for table in tables]) for name in tables[0]}
    site_of_row = np.arange(4).repeat(70)
    conditions = {f"age > {age}": pooled["age"] > age for age in (31, 44, 45, 46, 77, 78)}
    conditions |= {f"crp > {crp}": pooled["crp"] > crp for crp in (0.3, 2, 2.1, 15)}
    conditions |= {f"{name} == 1": pooled[name] == 1 for name in ("a", "b", "stage")}

    is_present = np.ones(280, bool)
    asked = []
    accepted = []
    analyses = 0
    for step in range(16):
        if step == 8 and (left_out := sites.hiding(0, row=seed)) is not None:
            sites.leave_out(0, left_out)
            is_present[:70] = ~left_out
        term, subset = map(str, random.choice(list(conditions), 2, replace=False))
        settings = {"subset": subset} if random.random() < 0.4 else {}
        rows = is_present & (conditions[subset] if settings else True)
        weights = [rows, rows & conditions[term], rows * pooled["weight"]]
        verdict = sites.ask(f"weight ~ I({term})" + (" + .site" if step % 7 == 3 else ""), **settings)
        if not verdict.is_pooled:
            weights = [weight * (site_of_row == site) for weight in weights for site in range(4)]
        asked += weights
        if not verdict.refusal:
            accepted += weights
            analyses += 1

    assert analyses >= 4
    assert isolates(asked)
    for observer in (None, *range(4)):
        assert not isolates([weight[site_of_row != observer] for weight in accepted])
