"""Estimates by site. tests/r compares each model with R."""

import numpy as np
import pandas as pd
import pytest
from statsmodels.stats.meta_analysis import combine_effects

from tests.support.multicentre import assert_agree, run, study, trial

LARGE = [(10, 40, 30, 20), (25, 25, 12, 48), (9, 21, 8, 22)]
"""Of each site: the ill and the others in the arm a, and then in b."""


def table_of(sites):
    kinds = [("a", 1), ("a", 0), ("b", 1), ("b", 0)]
    rows = [(at, *kinds[kind]) for at, counts in enumerate(sites) for kind in np.repeat(range(4), counts)]
    return pd.DataFrame(rows, columns=["centre", "arm", "ill"])


def by_site(table, formula="ill ~ arm", by="arm", **settings):
    return study(table, formula, by=by, site_estimates=True, **settings)


def reasons(result):
    return [site.effect.reason for each in result.heterogeneity for site in each.sites]


def test_odds_ratios_are_combined_as_in_a_meta_analysis():
    result = by_site(table_of(LARGE))
    values, variances = np.log(LARGE) @ [-1, 1, 1, -1], (1 / np.array(LARGE)).sum(axis=1)
    (found,), expected = result.heterogeneity, combine_effects(values, variances, method_re="dl")
    assert_agree([site.effect for site in found.sites], np.column_stack([values, variances**0.5]), 1e-6)
    assert_agree([found.common], [(expected.mean_effect_fe, expected.sd_eff_w_fe)], 1e-6)
    assert_agree([found.random], [(expected.mean_effect_re, expected.sd_eff_w_re)], 1e-6)
    figures = found.test.statistic, found.i_squared, found.tau_squared
    assert figures == pytest.approx((expected.q, expected.i2, expected.tau2))
    assert any("arm=b differs between the sites" in line for line in result.warnings)


def test_equal_sites_have_no_heterogeneity():
    result = by_site(table_of(2 * LARGE[:1]))
    assert (result.heterogeneity[0].i_squared, result.heterogeneity[0].tau_squared, result.warnings) == (0, 0, ())


@pytest.mark.parametrize("formula", ["ill ~ arm", pytest.param("ill ~ arm + centre", marks=pytest.mark.slow)])
def test_small_cells_are_withheld_with_a_cover_and_enter_no_mean(formula):
    result = by_site(table_of([*LARGE, (4, 20, 9, 20), (0, 20, 9, 20)]), formula)
    first, second, cover, small, empty = reasons(result)
    assert (first, second) == (None, None)
    assert "would reveal" in cover
    assert small == empty
    assert "too few" in small
    alone = by_site(table_of(LARGE[:2])).heterogeneity[0]
    assert result.heterogeneity[0].common.estimate == pytest.approx(alone.common.estimate)
    assert result.heterogeneity[0].test.statistic == pytest.approx(alone.test.statistic)


@pytest.mark.slow
def test_adjusted_estimates_need_no_cover():
    found = reasons(by_site(trial(1, (120, 6, 120), spread=0), "ill ~ arm + dose"))
    assert [*map(bool, found)] == [False, True, False]


def test_cells_count_clusters():
    table = trial(1, (60, 60))
    table.loc[table.centre == 1, "family"] %= 4
    assert [*map(bool, reasons(by_site(table, "score ~ arm + cluster(family)")))] == [False, True]


def test_a_site_without_consent_sends_no_estimate():
    policy = {"allowSiteEstimates": False}
    end = run(table_of(LARGE[:2]), "ill ~ arm", policy, by="arm", site_estimates=True)
    assert ["policy" in reason for reason in reasons(end.results[0])] == [True, True]
    assert not end.state.arrays["site-estimates.estimates"][..., 1:].any()


def test_no_other_level_stands_in_for_an_absent_reference():
    table = trial(1, (60, 60)).query("not (centre == 0 and ward == 'east' or centre == 1 and ward == 'north')")
    north_0, north_1, west_0, west_1 = reasons(by_site(table, "score ~ ward", by="ward"))
    assert north_0 == north_1 == west_0 == "the site's rows do not determine it"
    assert west_1 is None


@pytest.mark.parametrize(
    ("terms", "cause"),
    [("dose", "no term"), ("arm * dose", "interaction"), ('I(arm == "b")', "transformed"), ("0 + arm", "intercept")],
)
@pytest.mark.slow
def test_a_note_explains_why_by_has_no_single_effect(terms, cause):
    result = by_site(trial(1, (30, 30)), f"score ~ {terms}")
    assert not result.heterogeneity
    assert any(line.startswith("there are no estimates by site") and cause in line for line in result.notes)
