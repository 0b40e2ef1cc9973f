"""The figures and reports of studies in a project, whose sites keep their numbers of rows."""

import numpy as np
import pandas as pd
import pytest

from fedjob_protocol.algorithms import AlgorithmError
from tests.integration.disclosure.patients import SITES, patients, with_women
from tests.support.disclosure.project import LocalProject
from tests.unit.workloads.studies.trials import effects, studied

WOMEN = "sex == 'female'"


def described(analysis):
    return {line.variable: line for line in analysis.result.baseline.characteristics}


def page(analysis):
    return " ".join(analysis.report._repr_html_().split())


def assert_equals_an_ordinary_study(analysis, table, formula, **settings):
    ordinary = studied(
        table.drop(columns=["site", "id"]).assign(centre=table.site.map(SITES.index)), formula, **settings
    )
    for kind in ("adjusted", "crude"):
        expected = effects(ordinary, kind)
        assert effects(analysis.result, kind).keys() == expected.keys()
        for name, effect in effects(analysis.result, kind).items():
            assert dict(effect or ()) == pytest.approx(dict(expected[name] or ()))
    assert analysis.result.regression.parameters == ordinary.regression.parameters


@pytest.mark.slow_except(
    "ill ~ age + ward + strata(.site)-settings1",
    "marker ~ age + (1 | .site)-settings7",
    "Surv(pulse, ill) ~ age + strata(.site)-settings8",
)
@pytest.mark.parametrize(
    ("formula", "settings"),
    [
        ("ill ~ age + ward", {"subset": WOMEN}),
        ("ill ~ age + ward + strata(.site)", {"subset": WOMEN, "model": "logistic"}),
        ("visits ~ age + offset(log(pulse))", {"subset": WOMEN, "model": "poisson"}),
        ("visits ~ age + offset(log(pulse)) + strata(.site)", {"model": "poisson"}),
        ("ill ~ age + strata(.site)", {"robust": True}),
        ("marker ~ age + strata(.site)", {}),
        ("marker ~ age + .site", {}),
        ("marker ~ age + (1 | .site)", {}),
        ("Surv(pulse, ill) ~ age + strata(.site)", {}),
    ],
)
def test_the_fit_is_the_usual_one_also_if_a_site_has_one_row_or_none(tmp_path, formula, settings):
    table = with_women(patients(rows=300, sites=5), east=1, west=0)
    analysis = LocalProject(tmp_path, table).fit(formula, **settings)
    assert_equals_an_ordinary_study(analysis, table, formula, **settings)
    assert analysis.totals("within-sites.loss") == []
    text = page(analysis)
    if "subset" in settings:
        assert "91 observations from 4 sites" in text
        assert "at least one site: no complete row" in text
        assert not any(f" {site}" in text for site in SITES)
    else:
        assert "300 observations from 5 sites" in text
    assert not any(cause in text for cause in ("sites that trained", "older version", "examples of each site"))


@pytest.mark.parametrize("terms", ["age + born", "age + cured", "age + beds"])
def test_a_stratified_fit_starts_elsewhere_and_still_finds_aliased_and_separated_terms(tmp_path, terms):
    table = patients(rows=240)
    table["beds"] = table.site.map({"north": 100, "south": 300, "east": 450})
    table["born"] = 1900 + table.beds / 10 - table.age
    table["cured"] = ((table.ill == 0) & (table.ward == "heron")) * 1
    formula = f"ill ~ {terms} + strata(.site)"
    project = LocalProject(tmp_path, table)
    project.declare("born", checked=True)
    analysis = project.fit(formula, model="logistic", is_exception=True)
    assert_equals_an_ordinary_study(analysis, table, formula)
    assert len(analysis.totals("model.score")[0]) == 3  # with the intercept
    assert analysis.report.model["null_deviance"] is None


def test_table_one_has_true_totals_and_medians_only_of_the_whole_sample(tmp_path):
    table = with_women(patients(rows=240, sites=4), east=1)
    project = LocalProject(tmp_path, table, derived={"raised": "marker + 100 * ill"})
    whole = project.fit("ill ~ marker", by="sex")
    marker = described(whole)["marker"]
    assert marker.overall.quartiles == pytest.approx(table.marker.quantile([0.25, 0.5, 0.75]).tolist())
    assert [group.mean for group in marker.groups] == pytest.approx(table.groupby("sex").marker.mean().tolist())
    assert len(whole.totals("quartiles.below")[0]) == 6  # the two neighbours of each overall quartile
    assert "gives medians only" in page(whole)
    assert project.fit("ill ~ marker", subset=WOMEN).totals("quartiles.below") == []
    assert described(project.fit("I(marker + 100 * ill) ~ 1"))["I(marker + 100 * ill)"].overall.quartiles is None
    project.forget("north", table.id[0])
    assert project.fit("ill ~ marker").totals("quartiles.below") == []


def test_a_site_with_few_values_rules_out_their_quartiles(tmp_path):
    table = patients(rows=240)
    table.loc[[*range(60), *table.index[table.site == "east"][:-8]], "pulse"] = np.nan
    lines = described(LocalProject(tmp_path, table).fit("ill ~ marker", describe=["pulse"]))
    assert (lines["pulse"].overall.mean, lines["pulse"].overall.quartiles) == (pytest.approx(table.pulse.mean()), None)
    assert lines["marker"].overall.quartiles


def test_a_withheld_category_leaves_no_count_and_the_report_names_it(tmp_path):
    table = patients()
    table.loc[:1, "ward"] = "stork"
    analysis = LocalProject(tmp_path, table).fit("marker ~ I(ward == 'heron') + ill")
    assert analysis.totals("column/'ward'/rows/ibis") == [0]
    assert 2 not in analysis.totals("census.levels")[0]
    assert "Table 1 lacks ward, since the project withholds" in page(analysis)
    assert "stork" not in page(analysis)
    assert "1 vs 0" in page(analysis)


def test_no_flag_tells_the_values_of_the_only_woman_of_a_site(tmp_path):
    flags = []
    for ill, visits in ((0, 1), (1, 4)):
        table = with_women(patients(rows=240, sites=4), east=1)
        table.loc[2, ["ill", "visits"]] = ill, visits
        analysis = LocalProject(tmp_path / str(ill), table).fit("ill ~ visits", subset=WOMEN)
        assert "Comparison" not in analysis.survey.checks
        flags.append([analysis.totals(name) for name in ("census.codes", "moments.flags", "column/'visits'/rows/1")])
    np.testing.assert_equal(*flags)


@pytest.mark.slow_except("1-ill ~ marker-settings1", "2.2-ill ~ marker-settings1")
@pytest.mark.parametrize(
    ("formula", "settings"),
    [("ill ~ marker", {}), ("ill ~ marker", {"subset": WOMEN}), ("ill ~ age", {"subset": "marker > 48"})],
)
@pytest.mark.parametrize("unit", [1, 2.2])
def test_a_site_with_another_unit_is_noticed_whatever_the_subset(tmp_path, formula, settings, unit):
    table = with_women(patients(rows=240, sites=4), east=1)
    table.loc[table.site == "east", "marker"] *= unit
    survey = LocalProject(tmp_path, table).fit(formula, may_fail_check=True, **settings).survey
    assert survey.warnings == ()
    assert [line.partition(" has ")[0] for line in survey.errors] == ["at least one site: column 'marker'"] * (
        unit != 1
    )


def test_the_flow_begins_with_the_rows_that_the_sample_leaves_out(tmp_path):
    table = patients(rows=240)
    table.loc[:1, "age"] = 12
    table.loc[10:29, "pulse"] = np.nan
    project = LocalProject(tmp_path, table, subset="age >= 18", complete=["pulse", "age"])
    first = project.fit("marker ~ sex")
    for text in ("Project risk", "Rows at the sites: 239 to 242", "subset: 1 to 4", "pulse: 20", "project: 218"):
        assert text in page(first)
    assert first.report.project["outside_subset"] is None
    assert not any(word in page(first) for word in ("ithdraw", "exception"))

    removed = 1 + project.forget("north", table.id[60]).further_patients
    later = page(project.fit("marker ~ sex", is_exception=True))
    for text in (f"to hide that: {removed}", f"Analysed: {218 - removed}", "have withdrawn", "granted an exception"):
        assert text in later
    assert "can be biased" in later


def test_a_refresh_is_noted_and_ends_the_medians(tmp_path):
    project = LocalProject(tmp_path, patients())
    project.fit("marker ~ 1")
    project.freeze(pd.concat([patients(), patients(seed=1)]), refresh="2026-01-01")
    analysis = project.fit("marker ~ 1")
    assert analysis.totals("quartiles.below") == []
    assert "sample has changed" in page(analysis)
    assert "Analysed: 240" in page(analysis)


def test_a_subset_with_one_incomplete_row_is_counted_together_with_it(tmp_path):
    table = patients()
    table.loc[0, "pulse"] = np.nan
    analysis = LocalProject(tmp_path, table).fit("marker ~ pulse", subset=WOMEN)
    assert analysis.totals("census.rows")[0].tolist() == [120, 120, 59]
    assert not analysis.totals("census.gaps")[0].any()
    assert (analysis.report.flow["eligible"], analysis.report.flow["incomplete"]) == (None, None)
    assert "or incomplete: 61" in page(analysis)


def test_patients_with_several_rows_need_clustered_errors_in_a_subset(tmp_path):
    table = pd.concat([patients(), patients().eval("marker = marker + pulse / 50")])
    project = LocalProject(tmp_path, table)
    with pytest.raises(AlgorithmError, match="the errors have to be clustered; ask for that with robust=True in fit"):
        project.fit("marker ~ age", subset=WOMEN)
    regression = project.fit("marker ~ age", subset=WOMEN, robust=True).result.regression
    assert (regression.errors, regression.clusters) == ("Clustered", table.query(WOMEN).id.nunique())
