"""Twenty ordinary analyses of the four hospitals in the UCI heart disease data.

To repeat the manual's numbers, run this file with ``pytest -s``.
"""

import numpy as np
import pytest

from tests.support.heart_analyses import BASE, HEART_PROPOSAL, TWENTY, pooled_sample
from tests.unit.workloads.tables.pooled.sites import Sites

pytestmark = pytest.mark.public

LEVELS = {
    **{name: [0, 1] for name in ("sex", "fbs", "exang")},
    "cp": [1, 2, 3, 4],
    "restecg": [0, 1, 2],
    "slope": [1, 2, 3],
    "num": [0, 1, 2, 3, 4],
}


def hospitals(folder):
    tables = [
        {name: rows[name].to_numpy() for name in HEART_PROPOSAL["columns"]}
        for _, rows in pooled_sample().groupby("site")
    ]
    return Sites(folder, tables, LEVELS, incomplete=["slope"])


def refusals(sites, numbers=TWENTY):
    answers = {int(number): sites.refusal(TWENTY[number].formula, **TWENTY[number].options) for number in numbers}
    return {number: answer for number, answer in answers.items() if answer}


def test_sixteen_are_accepted_and_the_advice_for_the_others_works(tmp_path):
    sites = hospitals(tmp_path)
    refused = refusals(sites)
    assert sorted(refused) == [4, 10, 14, 20]

    merged = "factor(cp, levels = c(1, 2, 3, 4), labels = c(1, 1, 3, 4))"
    assert merged in refused[4]
    assert not sites.refusal(f"{BASE} + {merged}")
    assert "labels = c(0, 1, 1)" in refused[10]
    assert not sites.refusal(f"{BASE} + factor(restecg, levels = c(0, 1, 2), labels = c(0, 1, 1))")
    assert "strata(.site)" in refused[14]
    assert not sites.refusal(f"{BASE} + strata(.site)")
    assert "exception" in refused[20]
    assert not sites.refusal(f"{BASE} + factor(slope)", is_exception=True)
    assert sorted(refusals(sites)) == [4, 10, 14, 20]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_another_order_accepts_the_same_analyses(tmp_path, seed):
    assert sorted(refusals(hospitals(tmp_path), np.random.default_rng(seed).permutation([*TWENTY]))) == [4, 10, 14, 20]


@pytest.mark.slow
def test_work_goes_on_after_most_withdrawals(tmp_path):
    sites = hospitals(tmp_path)
    refusals(sites)
    ledger = sites.ledger
    tables = list(sites.tables)
    since = list(sites.since)
    patients = [(site, row) for site, rows in enumerate(sites.rows) for row in range(len(rows))]
    further = []
    known = {}  # the patients of one set share their outcome
    for site, row in np.random.default_rng(0).choice(patients, 40, replace=False):
        if (site, row) in known:
            further += known[site, row]
            continue
        sites.ledger = ledger
        sites.tables = list(tables)
        sites.since = list(since)
        sites.freeze()
        left_out = sites.hiding(site, row)
        if left_out is not None:
            sites.leave_out(site, left_out)
            outcome = [] if sites.refusal(BASE) else [int(left_out.sum()) - 1]
            known |= {(site, member): outcome for member in np.flatnonzero(left_out)}
            further += outcome
            is_ill = tables[site]["num"][left_out] > 0
            assert min(is_ill.sum(), (~is_ill).sum()) >= 5
    print(f"{len(further)} of 40 go on; further patients left out: {sorted(further)}")
    assert len(further) >= 24
    assert np.median(further) <= 60
