"""The quantiles over sites equal NumPy's on the pooled rows."""
# ruff: noqa: ANN001, ANN201, D103, INP001

import numpy as np
import pytest
from own_analysis import Quantiles

from fedjob_client.testing import simulate
from fedjob_protocol.algorithms import AlgorithmError, DisclosureError


def hospital(rows):
    random = np.random.default_rng(rows)
    stay = random.gamma(3, rows / 40, rows).round(1)
    stay[::9] = np.nan
    return {"Stay": stay, "Ward": random.choice(["Medicine", "Surgery"], rows)}


SITES = [hospital(70), hospital(95), hospital(160)]
STAY, WARD = (np.concatenate([site[name] for site in SITES]) for name in ("Stay", "Ward"))


def test_the_quantiles_of_each_group_are_those_of_the_pooled_rows():
    shares = (0.1, 0.5, 0.95)
    analysis = Quantiles(column="Stay", by="Ward", low=0, high=60, step=0.1, probabilities=shares)
    table, _ = simulate(analysis, SITES).results
    for row, ward in zip(table.rows, ("Medicine", "Surgery"), strict=True):
        values = STAY[(ward == WARD) & ~np.isnan(STAY)]
        assert row == (ward.lower(), len(values), *np.quantile(values, shares, method="inverted_cdf"))


@pytest.mark.parametrize(("low", "high"), [(0, 3), (30, 60)])
def test_a_quantile_beyond_the_grid_is_an_error(low, high):
    with pytest.raises(AlgorithmError, match="not within"):
        simulate(Quantiles(column="Stay", low=low, high=high), SITES)


def test_a_site_refuses_groups_that_are_too_small():
    policy = {"minCell": 10}
    table, _ = simulate(Quantiles(column="Stay", low=0, high=60), SITES, statistics=policy).results
    assert table.rows[0][3] == np.ceil(np.nanquantile(STAY, 0.5, method="inverted_cdf"))
    with pytest.raises(DisclosureError, match="need 40 values of Stay in each group"):
        simulate(Quantiles(column="Stay", by="Ward", low=0, high=60), SITES, statistics=policy)
