"""Seeded sequences of analyses, withdrawals and refreshes. FEDJOB_TEST_SEQUENCES sets their number."""

import os
import random

import numpy as np
import pandas as pd
import pytest

from fedjob_workloads._tables.pooled.judge import judge
from fedjob_workloads._tables.pooled.ledger import Ledger
from fedjob_workloads._tables.project import screening
from tests.integration.disclosure.patients import patients, with_women
from tests.support.disclosure.project import LocalProject
from tests.support.disclosure.search import few_rows, leaks

SEEDS = range(int(os.environ.get("FEDJOB_TEST_SEQUENCES", "3")))
STEPS = 12
MODELS = [
    ("marker ~ {}", {}),
    ("ill ~ marker + {}", {}),
    ("ill ~ {}", {"describe": ["marker"], "by": "ward"}),
    ("ill ~ marker + {} + strata(.site)", {"model": "logistic"}),
    ("visits ~ marker + {}", {"model": "poisson"}),
    ("visits ~ marker * {}", {"model": "linear"}),
    ("marker ~ {}", {"by": "sex"}),
    ("marker ~ {} + .site", {}),
    ("marker ~ {} + strata(.site)", {}),
]
TERMS = ["sex", "ward", "age", "pulse", "I(age > {})", "I(age > {})", "pmin(age, {})"]
SUBSETS = [None, None, None, None, "age > {}", "sex == 'female'"]


def run_sequence(folder, seed):
    choose = random.Random(seed)
    sites = 3 + seed % 3
    table = with_women(patients(rows=120, sites=sites, seed=seed), east=choose.choice([1, 3, 20]))
    table.loc[choose.sample(range(len(table)), choose.choice([2, 14])), "pulse"] = np.nan
    project = LocalProject(folder, table)
    project.fit("marker ~ 1")
    withdrawal, refresh = choose.sample(range(STEPS // 2, STEPS), 2)
    for step in range(STEPS):
        if step == withdrawal and project.forget("north", table.id[0]).is_paused:
            break
        if step == refresh:
            project.freeze(pd.concat([table, patients(12 * sites, sites, seed + 1000)]), refresh="2026-01-01")
        formula, settings = choose.choice(MODELS)
        if subset := choose.choice(SUBSETS):
            settings = {**settings, "subset": subset.format(choose.randrange(36, 44))}
        analysis = project.ask(formula.format(choose.choice(TERMS).format(choose.randrange(50, 58))), **settings)
        if "paused" in (analysis.refusal or ""):
            break
    return project


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in SEEDS[1:])])
def test_no_combination_of_the_totals_shows_fewer_than_five_patients(tmp_path, seed):
    project = run_sequence(tmp_path, seed)
    accepted = [analysis.formula for analysis in project.analyses if analysis.clearance]
    assert leaks(project, "marker") == [], accepted
    assert len(accepted) >= 4


@pytest.mark.slow
def test_without_the_history_such_sequences_show_patients(tmp_path, monkeypatch):
    monkeypatch.setattr(screening, "judge", lambda _, *arguments: judge(Ledger(), *arguments))
    assert any(leaks(run_sequence(tmp_path / str(seed), seed), "marker") for seed in SEEDS)


@pytest.mark.parametrize("size", range(1, 7))
def test_the_search_finds_a_hidden_combination_of_up_to_four_rows(size):
    draw = np.random.default_rng(size)
    matrix = draw.normal(size=(80, 12))
    rows = draw.choice(80, size, replace=False)
    matrix[:, 0] = np.isin(np.arange(80), rows)
    assert set(few_rows(matrix @ draw.normal(size=(12, 12)))) == (set(rows) if size < 5 else set())
