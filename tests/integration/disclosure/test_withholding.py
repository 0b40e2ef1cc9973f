"""A site withholds a small count that only describes its patients, and refuses one that a model's sums show."""

import numpy as np
import pytest

from fedjob_client.testing import simulate
from fedjob_workloads._studies.algorithm import Study
from fedjob_workloads._studies.schemas.plan import as_in_manifest
from fedjob_workloads._studies.site import withholding
from fedjob_workloads._studies.site.strict_rules import StrictRules
from fedjob_workloads._studies.table_one.samples import Samples
from fedjob_workloads._tables.schemas import withheld
from tests.integration.disclosure.patients import patients
from tests.integration.disclosure.protection import VICTIM
from tests.support.disclosure.project import LocalProject
from tests.support.disclosure.search import HUB, leaks
from tests.support.disclosure.strict_sites import StrictSites

WITHIN_SITES = "Surv(days, ill) ~ age + strata(.site)"
TIMES = {"allowEventTimes": True}
SHOWN = "which a model's sums show too"
both_ways = pytest.mark.parametrize("is_masked", [False, True], ids=["plain", "masked"])


def ward_study(rows=144):
    """At the site east, one woman has stage IV and is 97 years old, and two patients of the ward ibis are ill."""
    table = patients(rows)
    place = table.index // 3
    table["ward"] = np.where(place // 2 % 2, "heron", "ibis")
    table["ill"] = place // 4 % 2
    table["stage"] = np.take(["i", "ii", "iii"], place % 3)
    table["days"] = np.random.default_rng(1).integers(1, 600, rows)
    table.loc[VICTIM, ["stage", "age"]] = "iv", 97
    table.loc[table.query("site == 'east' and ward == 'ibis' and ill == 1").index[2:], "ill"] = 0
    return table


def unguarded(table, formula, **settings):
    """Return the result of sites without any limit."""
    sites = [rows.drop(columns=["site", "id"]) for _, rows in table.groupby("site", sort=False)]
    return simulate(Study(formula=formula, **settings), sites, rounds=200).results[0]


def estimates(result):
    return [coefficient.adjusted for coefficient in result.regression.coefficients]


def described(result):
    return {characteristic.variable: characteristic for characteristic in result.baseline.characteristics}


@both_ways
@pytest.mark.parametrize("settings", [{"by": "stage"}, {"by": "old", "derived": {"old": "age > 75"}}])
def test_a_small_group_of_by_costs_only_the_groups(tmp_path, is_masked, settings):
    table = ward_study()
    table.loc[(table.site == "east") & (table.age > 75) & (table.index != VICTIM), "age"] = 74
    table.loc[table.index[table.site != "east"][:24], "age"] = 76
    sites = StrictSites(tmp_path, table, is_masked=is_masked)
    analysis = sites.fit("marker ~ sex", **settings)
    assert estimates(analysis.result) == estimates(unguarded(table, "marker ~ sex", **settings))
    assert analysis.result.baseline.groups == ()
    page = sites.report(analysis).to_text()
    by = settings["by"]
    assert f"the groups of {by} are neither counted nor compared, since a site has too few rows" in page
    assert "were compared by standardised" not in page
    assert f"withheld, since a cell has fewer than 5 rows: all figures by {by}" in str(
        sites.check("east", "marker ~ sex", **settings)
    )
    assert "withheld, since" not in str(sites.check("north", "marker ~ sex", **settings))


@both_ways
@pytest.mark.parametrize("is_withheld", [True, False])
def test_the_search_finds_the_only_patient_of_a_group_unless_it_is_withheld(
    tmp_path, monkeypatch, is_masked, is_withheld
):
    table = ward_study(72)
    if not is_withheld:
        monkeypatch.setattr(withholding, "_seeks_small_groups", lambda _: False)
        monkeypatch.setattr(StrictRules, "check", lambda *_: None)
        monkeypatch.setattr("fedjob_workloads._studies.site.guard.judge_study", lambda *_: None)
        monkeypatch.setattr(Samples, "withholds", lambda *_: (False, False))
    sites = StrictSites(tmp_path, table, is_masked=is_masked, statistics={"allowQuantiles": False})
    sites.fit("marker ~ 1", by="old", derived={"old": "age > 90"})
    found = [leak.values for leak in leaks(sites, "marker") if leak.observer == HUB]
    assert found == ([] if is_withheld else [{table.marker[VICTIM]}])


def test_under_masks_no_total_has_the_counts_of_only_some_sites(tmp_path):
    table = ward_study()
    table["dose"] = np.where(table.site == "east", table.index == VICTIM, table.visits)
    table.loc[table.index[table.site != "east"][:24], "age"] = 92
    sites = StrictSites(tmp_path, table, is_masked=True)
    analysis = sites.fit("marker ~ 1", describe=["stage", "dose", "old"], derived={"old": "age > 90"})
    survey = analysis.exchanges[0].totals
    for entry in ("column/'stage'/rows/i", "column/'stage'/missing", "column/'dose'/counted", "column/'dose'/total"):
        assert survey[entry] > 1 << 200
    (counts,) = analysis.totals("census.levels")
    assert (counts < -(2**40)).all()
    assert analysis.exchanges[2].state["census.levels"].tolist() == [-1, -1]
    assert described(analysis.result).keys() == {"marker"}
    assert "Table 1 lacks stage, dose, old" in str(analysis.result.notes)
    assert "stage in Table 1; dose in Table 1; old in Table 1" in str(
        sites.check("east", "marker ~ 1", describe=["stage", "dose", "old"], derived={"old": "age > 90"})
    )


def test_a_few_missing_values_of_by_leave_the_sizes_of_its_groups(tmp_path):
    table = ward_study()
    table.loc[VICTIM, "ward"] = None
    result = StrictSites(tmp_path, table, is_masked=True).fit("marker ~ age", by="ward").result
    assert {group.level: group.rows for group in result.baseline.groups} == table.ward.value_counts().to_dict()
    assert [each.groups for each in result.baseline.characteristics] == [(), ()]


@both_ways
def test_few_events_in_a_group_cost_its_curve_and_its_count(tmp_path, is_masked):
    table = ward_study()
    table["status"] = np.where(table.ill, 2, table.index // 3 % 2)
    formula = "Surv(days, status == 2) ~ age + strata(.site)"
    sites = StrictSites(tmp_path, table, is_masked=is_masked, statistics=TIMES)
    analysis = sites.fit(formula, by="ward")
    result = analysis.result
    assert estimates(result) == estimates(unguarded(table, formula, by="ward"))
    assert [group.events for group in result.baseline.groups] == [None, None]
    assert described(result)["status"].groups == ()  # its sum and squares would count the events
    assert described(result)["age"].groups
    assert [len(events) for events in analysis.totals("life-table.events")] == [1]
    assert "not split by ward: a group has too few patients or events at a site" in sites.report(analysis).to_text()
    assert "the survival curves by ward" in str(sites.check("east", formula, by="ward"))


@pytest.mark.parametrize(
    ("formula", "settings"),
    [
        ("ill ~ ward + age", {}),
        ("Surv(days, ill) ~ ward + strata(.site)", {}),
        ("Surv(days, ill) ~ building + strata(.site)", {}),
        ("Surv(days, ill) ~ age + strata(ward)", {}),
        ("Surv(days, ill) ~ sex + strata(.site)", {"propensity": "sex ~ ward + pulse"}),
        (WITHIN_SITES, {"models": {"second": {"formula": "ill ~ ward", "by": None}}}),
        (WITHIN_SITES, {"models": {"second": {"formula": "marker ~ ward + ill", "by": None}}}),
    ],
)
def test_a_count_that_some_fit_shows_is_still_refused(tmp_path, formula, settings):
    table = ward_study()
    table["building"] = np.where(table.ward == "ibis", "old", "new")
    sites = StrictSites(tmp_path, table, is_masked=True, statistics=TIMES)
    assert SHOWN in sites.ask(formula, by="ward", **settings).refusal


def test_the_first_score_of_a_fit_is_that_count(tmp_path):
    table = ward_study()
    analysis = StrictSites(tmp_path, table, is_masked=False).fit("ill ~ ward")
    first = next(exchange for exchange in analysis.exchanges if "model.score" in exchange.totals)
    of_all, of_ibis = first.answer(analysis.members["east"])["model.score"]
    is_ibis = table.ward == "ibis"
    surplus = of_ibis * is_ibis.std(ddof=0) + of_all * is_ibis.mean()  # over the half that the fit starts from
    assert surplus + is_ibis[table.site == "east"].sum() / 2 == pytest.approx(2, abs=0.05)


def test_a_threshold_of_a_models_measurement_is_no_term_of_it(tmp_path):
    table = ward_study()
    table.loc[table.query("site == 'east' and age > 60 and ill == 1").index[2:], "ill"] = 0
    sites = StrictSites(tmp_path, table, is_masked=True)
    settings = {"by": "older", "derived": {"older": "age > 60"}}
    assert [group.events for group in sites.fit("ill ~ age", **settings).result.baseline.groups] == [None, None]
    assert SHOWN in sites.ask("ill ~ older", **settings).refusal


def test_a_subgroups_count_does_not_follow_from_the_other_models(tmp_path):
    table = ward_study(288)
    table["ill"] = table.index // 12 % 2
    table.loc[table.query("site == 'east' and ward == 'ibis' and sex == 'female' and ill == 1").index[2:], "ill"] = 0
    women = {"women": {"subset": "sex == 'female'"}}
    men = {"men": {"subset": "sex == 'male'"}}
    older = {"older": {"subset": "age > 40"}}
    sites = StrictSites(tmp_path, table, is_masked=True)

    def counted(models):
        result = sites.fit("ill ~ pulse", by="ward", models=models).result
        results = [result, *(model.result for model in result.models)]
        is_counted = [each.baseline.groups[0].events is not None for each in results]
        assert is_counted[1:] == ["events are not divided by group" not in str(each.notes) for each in results[1:]]
        return is_counted

    assert counted(women | older) == [True, False, True]
    assert counted(women | men) == [True, False, False]


@both_ways
def test_a_test_of_a_column_does_without_its_rare_value(tmp_path, is_masked):
    table = ward_study()
    sites = StrictSites(tmp_path, table, is_masked=is_masked)
    formula = "marker ~ I(stage == 'i')"
    result = sites.fit(formula).result
    assert estimates(result) == estimates(unguarded(table, formula))
    assert "stage" not in described(result)
    others = {name: f"marker ~ I(stage == '{name}')" for name in ("ii", "iii")}
    for refused in (sites.ask("marker ~ stage"), sites.ask(formula, models=others)):
        assert "fewer than 5 rows have some value of stage" in refused.refusal


@pytest.mark.parametrize(
    "definition", ["weight == 70.05", "cut(weight, c(0, 70.04, 70.06, 200))", "1 / (weight - 70.0501)"]
)
def test_a_described_expression_that_sets_one_patient_apart_is_refused(tmp_path, definition):
    table = ward_study().assign(weight=lambda rows: rows.pulse)
    table.loc[VICTIM, "weight"] = 70.05
    sites = StrictSites(tmp_path, table, is_masked=True)
    assert "allowSmallGroups" in sites.ask("marker ~ 1", describe="guess", derived={"guess": definition}).refusal


@both_ways
def test_a_grid_that_is_too_fine_costs_only_the_curves_of_a_model_within_sites(tmp_path, is_masked):
    table = ward_study()
    sites = StrictSites(tmp_path, table, is_masked=is_masked)
    analysis = sites.fit(WITHIN_SITES, timeGrid=150)
    assert estimates(analysis.result) == estimates(unguarded(table, WITHIN_SITES, timeGrid=150))
    assert analysis.totals("event-times.events") == []
    assert "no log-rank test: the steps of timeGrid have too few events at a site" in str(analysis.result.notes)
    assert "too few events: the survival curves" in str(sites.check("east", WITHIN_SITES, timeGrid=150))
    assert "timeGrid 150" in sites.ask("Surv(days, ill) ~ age", timeGrid=150).refusal


def test_a_restarted_site_withholds_the_same(tmp_path):
    sites = StrictSites(tmp_path, ward_study(), is_masked=False, statistics=TIMES)
    analysis = sites.fit(WITHIN_SITES, by="ward", describe="stage")
    restarted = sites.join("east", as_in_manifest({"formula": WITHIN_SITES, "by": "ward", "describe": "stage"}))
    restarted.table.prepare(analysis.preparation)
    for exchange in analysis.exchanges:
        np.testing.assert_equal(exchange.answer(restarted), exchange.answer(analysis.members["east"]))


def test_the_history_has_the_groups_that_were_sent_and_no_others(tmp_path):
    table = ward_study()
    table.loc[VICTIM + 3, "age"] = 51
    sites = StrictSites(tmp_path, table, is_masked=True)
    sites.fit("marker ~ 1", by="old", derived={"old": "age > 90"})
    sites.fit("marker ~ 1", by="old", derived={"old": "age > 50"})  # all but one patient were no group of the first
    assert "allowSimilarRows" in sites.ask("marker ~ 1", by="old", derived={"old": "age > 51"}).refusal


@pytest.mark.parametrize("settings", [{}, {"robust": True}], ids=["pooled", "by site"])
def test_a_projects_verdict_withholds_the_groups_and_no_later_analysis_shows_them(tmp_path, settings):
    project = LocalProject(tmp_path, ward_study(72))
    analysis = project.fit("marker ~ sex", by="stage", **settings)
    assert withheld.GROUPS in analysis.clearance.withheld
    assert analysis.result.baseline.groups == ()
    assert "groups of stage are neither counted nor compared, since the project withholds" in analysis.report.to_text()
    assert project.ask("marker ~ 1", subset="stage != 'iv'", **settings).refusal
    assert leaks(project, "marker") == []


def test_a_project_withholds_the_curves_of_groups_with_few_events(tmp_path):
    table = ward_study()
    table.loc[table.query("ward == 'ibis' and site != 'east'").index, "ill"] = 0
    project = LocalProject(tmp_path, table, statistics=TIMES)
    analysis = project.fit(WITHIN_SITES, by="ward")
    assert {withheld.CURVES_BY_GROUP, "by group ill"} <= set(analysis.clearance.withheld)
    assert [len(events) for events in analysis.totals("life-table.events")] == [1]
    assert project.ask(WITHIN_SITES, subset="ward == 'heron'").refusal  # all events, less these, are those two
    assert project.ask("Surv(days, ill) ~ ward + strata(.site)", by="ward").refusal


def test_an_exception_keeps_the_small_groups_that_it_is_for(tmp_path):
    analysis = LocalProject(tmp_path, ward_study(72)).fit("marker ~ sex", by="stage", is_exception=True)
    assert [group.rows for group in analysis.result.baseline.groups if group.level == "iv"] == [1]
