"""Derived columns, groups in ``by``, and sites in a subset. ``tests/r`` compares their values with R."""

import pytest

from fedjob_client.errors import ClientError, DataError
from fedjob_client.testing import simulate
from fedjob_protocol.algorithms import AlgorithmError, DisclosureError
from fedjob_workloads._studies.algorithm import Study
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from tests.unit.workloads.studies.cohorts import cohort
from tests.unit.workloads.studies.papers import paper
from tests.unit.workloads.studies.trials import effects, studied, trial


@pytest.mark.costly
def test_results_are_those_of_columns_in_the_file():
    table = trial()
    derived = {"Older": "ifelse(age >= 50, 1, 0)", "load": "crp + years", "decades": "age / 10"}
    stored = table.assign(Older=(table.age >= 50) * 1, load=table.crp + table.years, decades=table.age / 10)
    settings = {"formula": "ill ~ Older + log(load)", "by": "Older", "describe": "decades", "site_estimates": True}
    ours, plain = studied(table, derived=derived, **settings), studied(stored, **settings)
    assert list(effects(ours)) == list(effects(plain))
    assert effects(ours)["Older"].estimate == pytest.approx(effects(plain)["Older"].estimate)
    assert ours.baseline.groups == plain.baseline.groups
    assert ours.heterogeneity[0].test.p == pytest.approx(plain.heterogeneity[0].test.p)
    for one, other in zip(ours.baseline.characteristics, plain.baseline.characteristics, strict=True):
        assert (one.variable, one.groups[0].mean) == (other.variable, pytest.approx(other.groups[0].mean))


def test_sites_get_the_names_and_rules_see_the_definitions():
    derived = {"frail": "older & crp > 9", "older": "age >= 50"}
    study = StudyParameters(formula="y ~ frail", derived=derived, models={"old": {"subset": "older"}})
    at_site = StudyParameters.model_validate(study.for_sites())
    assert (at_site.formula.text, at_site.formula.key) == ("y ~ frail", "y ~ I(I(age >= 50) & crp > 9)")
    assert at_site.plan["old"].subset.columns == {"age"}


@pytest.mark.costly
@pytest.mark.parametrize(
    ("event", "positive"),
    [("ifelse(ill == 1, 1, 2 * died)", 2), ('ifelse(ill == 1, "Ill", ifelse(died == 1, "Dead", "Well"))', "dead")],
)
def test_a_derived_outcome_can_name_its_event(event, positive):
    ours = studied(cohort(), "Surv(left, event) ~ arm", derived={"event": event}, positive=positive)
    assert effects(ours) == effects(studied(cohort(), "Surv(left, ill == 0 & died == 1) ~ arm"))


@pytest.mark.costly
@pytest.mark.parametrize(
    "by", ["age > 50", "cut(age, c(0, 50, Inf))", 'ifelse(age > 50, "b", "a")', "ifelse(age > 50, 10, 2)"]
)
def test_by_takes_a_derived_column(by):
    table = trial()
    result = studied(table, "pressure ~ age", derived={"group": by}, by="group", site_estimates=True)
    assert [group.rows for group in result.baseline.groups] == [(table.age <= 50).sum(), (table.age > 50).sum()]
    assert not result.heterogeneity  # the slope of age is not the effect of these groups


@pytest.mark.parametrize("name", ["Arm (ITT)", "treat-arm", "age>65", "R&D", "log(x)", "factor(x)", "`x`"])
def test_by_and_describe_are_always_names(name):
    study = StudyParameters(formula="y ~ age", by=name)
    assert study.selection().by.column_name == study.for_sites()["by"] == name
    assert study.for_sites().keys() == {"formula", "by"}
    assert StudyParameters(formula="y ~ age", describe=[name]).selection().described[0].column_name == name


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        ({"derived": {"x": "x / 10"}}, "would hide a column"),
        ({"derived": {"x": "b + 1", "b": "x + 1"}}, "defined by each other"),
        ({"derived": {"x": "a + 1", "X": "a + 2"}}, "the same name"),
        ({"derived": {"x": "a + 1", "z": "(a + 1)"}}, "the same definition"),
        ({"derived": {".site": "a + 1"}}, "cannot be a name"),
        ({"derived": {"x": "50"}}, "reads no column"),
        ({"derived": {"x": len}}, "is no text"),
        ({"derived": "a + 1"}, "needs a name"),
        ({"derived": {"x": '.site == "a"'}}, "or in the subset"),
        ({"derived": {f"x{n + 1}": f"x{n} + x{n} + x{n}" for n in range(60)}}, "written out, it has more than"),
        ({"derived": {f"x{n + 1}": f"log(x{n})" for n in range(60)}}, "written out, it is nested"),
        ({"derived": {"x": "y"}}, "on both sides"),
        ({"derived": {"x": 'ifelse(a > 1, "Aa", "aa")'}}, "count as one value"),
        ({"derived": {"x": "log(a)"}, "by": "x"}, "levels are not known"),
        ({"derived": {"x": "cut(a, 3)"}}, "state the breaks"),
        ({"subset": ".site == 1"}, "names in quotes"),
        ({"subset": '.site == "a" | x > 1'}, "differently at each site"),
    ],
)
def test_faulty_settings_are_refused(settings, problem):
    with pytest.raises(ValueError, match=problem):
        StudyParameters(formula="y ~ x", **settings)


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        ({"derived": {"Grade": "age > 50"}}, "already has a column"),
        ({"subset": '.site != "nroth"'}, "'nroth', which the job does not have"),
        ({"derived": {"x": "log(visits)"}, "describe": "x"}, "x is infinite"),
    ],
)
def test_settings_that_contradict_the_sites_are_refused(settings, problem):
    with pytest.raises((ClientError, AlgorithmError), match=problem):
        studied(trial(), "pressure ~ grade", **settings)


def test_an_ordinal_outcome_of_derived_words_must_state_its_order():
    derived = {"y": 'ifelse(age > 70, "high", ifelse(age > 40, "middle", "low"))'}
    with pytest.raises(AlgorithmError, match=r"ordered\(y, levels"):
        studied(trial(), "y ~ arm", derived=derived, model="ordinal")


@pytest.mark.parametrize(
    "use", [{"formula": "ill ~ x"}, {"formula": "x ~ arm"}, {"subset": "x > 1 | ill"}, {"by": "x"}, {"describe": "x"}]
)
def test_a_name_hides_no_small_group_from_a_strict_site(use):
    table = trial()
    table.loc[0, "age"] = 99
    settings = {"formula": "pressure ~ arm", "statistics": {}, **use}
    with pytest.raises(DisclosureError, match="could single out"):
        studied(table, derived={"x": "(age > 97) + (years > 2) + (crp > 3)"}, **settings)


def test_a_strict_site_counts_the_gaps_that_na_rm_fills():
    table = trial()
    table.loc[:19, "crp"] = None
    assert studied(table, "pressure ~ pmin(crp, years, na.rm = TRUE)", statistics={}).flow.analysed == len(table)
    table.loc[1:19, "crp"] = 2.5
    with pytest.raises(DisclosureError, match="could single out"):
        studied(table, "pressure ~ pmin(crp, years, na.rm = TRUE)", statistics={})


def test_the_report_uses_and_defines_the_names():
    derived = {"Older": "age >= 50", "Given": 'relevel(arm, "placebo")'}
    report = paper(trial(), "ill ~ Older + Given", derived=derived, by="Older")
    assert [row["term"] for row in report.coefficients][1:] == ["Older=TRUE", "Given=drug"]
    assert "age >= 50" in report.methods


def test_a_condition_is_printed_as_yes():
    printed = str(paper(trial(), "ill ~ Older * crp", derived={"Older": "age >= 50"}, effect="Older"))
    assert "Older=yes:crp" in printed
    assert "Older = yes" in printed
    assert "TRUE" not in printed


@pytest.mark.slow
@pytest.mark.parametrize("treated", ['arm == "drug"', 'ifelse(arm == "drug", 1, 0)', 'ifelse(arm == "drug", "b", "a")'])
@pytest.mark.parametrize(
    ("formula", "settings", "records"),
    [
        ("ill ~ treated * older + age", {"effect": "treated"}, ("effects", "means", "subgroups")),
        ("pressure ~ treated", {"propensity": "treated ~ older + crp"}, ("effects", "coefficients")),
        ("Surv(left, event) ~ treated", {"by": "treated", "positive": 1, "competing": 2, "times": 200}, ("incidence",)),
    ],
)
def test_each_method_takes_derived_columns_like_stored_ones(treated, formula, settings, records):
    table = cohort()
    derived = {"treated": treated, "older": "age >= 50", "event": "died * (1 + ill)"}
    stored = table.assign(
        treated=(table.arm == "drug") * 1, older=(table.age >= 50) * 1, event=table.died * (1 + table.ill)
    )
    reports = paper(table, formula, derived=derived, **settings), paper(stored, formula, **settings)
    for name in records:
        ours, plain = ([row["low"] for row in getattr(report, name)] for report in reports)
        assert plain
        assert ours == pytest.approx(plain)


def test_the_comparison_of_sites_sees_through_a_name():
    table = trial(rows=450, sites=3)
    table.loc[table.centre == 2, "years"] *= 365
    derived = {"long": "years > 1", "late": 'stage == "ltae"'}
    sites = [part for _, part in table.groupby("centre")]
    with pytest.raises(DataError, match="site-2: column 'years' has a median far"):
        simulate(Study(formula="ill ~ arm", derived=derived, subset="long"), sites)
    with pytest.raises(AlgorithmError, match="compared with 'ltae'"):
        paper(table, "ill ~ arm", derived=derived, describe="late")


def test_a_choice_of_sites_needs_the_consent_to_estimates_by_site():
    table, subset = trial(rows=300, sites=3), '.site != "site-1"'
    assert studied(table, "ill ~ arm", {"allowSiteEstimates": True}, subset=subset).flow.analysed == 200
    with pytest.raises(DisclosureError, match="allowSiteEstimates"):
        studied(table, "ill ~ arm", {"allowSiteEstimates": False}, subset=subset)
