"""The report of a formula: true totals, hidden cells, and the same figures in each format."""

import base64
import csv
import io
import re
from xml.etree import ElementTree as ET

import numpy as np
import pandas as pd
import pytest
import statsmodels.formula.api as smf

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_operator._report.document import HIDDEN, Report
from tests.unit.workloads.studies.papers import paper
from tests.unit.workloads.studies.trials import trial


def counts(row, key="groups"):
    return [cell["count"] for cell in (*row[key].values(), row["overall"])]


def named(items, key="name"):
    return {item[key]: item for item in items}


def texts(svg):
    return [node.text for node in ET.fromstring(svg).iter("{http://www.w3.org/2000/svg}text")]


def first(table, condition, rows):
    return table.index.isin(table.index[condition][:rows])


@pytest.fixture(scope="module")
def table():
    table = trial(303, sites=3)
    return table.assign(centre=np.where(table.index < 3, 3, table.centre), arm=table.arm.str.title())


@pytest.fixture(scope="module")
def report(table):
    return paper(table, "ill ~ ARM * smoker + stage + log(crp)", by="arm", describe=["age"])


@pytest.mark.costly
def test_estimates_are_those_of_the_pooled_rows_and_named_as_in_the_files(table, report):
    adjusted = smf.logit("ill ~ arm * smoker + stage + np.log(crp)", table).fit(disp=0)
    for rows, fit in ((report.coefficients, adjusted), (report.crude, smf.logit("ill ~ arm", table).fit(disp=0))):
        own, term = named(rows, "term")["arm=Placebo"], "arm[T.Placebo]"
        expected = [np.exp(fit.params[term]), *fit.conf_int().loc[term], fit.pvalues[term]]
        assert [own[key] for key in ("odds_ratio", "low", "high", "p")] == pytest.approx(expected)
    assert {"(intercept)", "log(crp)", "arm=Placebo:smoker"} < named(report.coefficients, "term").keys()
    assert report.model["deviance"] == pytest.approx(-2 * adjusted.llf)
    assert "estimate of arm holds where smoker is no" in report.to_text()


def test_a_tiny_site_is_hidden_but_in_every_total(table, report):
    found, arms = report.to_dict(), table.groupby("arm")
    assert counts(found["baseline"]["rows"]) == [*arms.size(), 303]
    assert counts(found["baseline"]["events"]) == [*arms.ill.sum(), table.ill.sum()]
    assert counts(named(found["table1"])["ill"]["levels"][1], "sites")[-2:] == [None, table.ill.sum()]
    assert counts(found["rows"][0], "sites")[-2:] == [None, 303]
    age = named(found["baseline"]["variables"])["age"]["numbers"]["groups"]["Drug"]
    assert age["upperQuartile"] == arms.age.quantile(0.75)["Drug"]
    assert "results" not in found
    assert not re.search("(?i)training|held.out|accuracy|<site|site-3: column", re.sub("href=.*", "", report.to_text()))


def test_csv_has_the_parts_of_json(report):
    lines = {tuple(line[:-1]): line[-1] for line in csv.reader(io.StringIO(report.to_text("csv")))}
    assert float(lines["crude", "arm=Placebo", "", "", "estimate"]) == report.crude[0]["estimate"]
    assert float(lines["tests", "stage", "", "", "p"]) == named(report.tests)["stage"]["p"]
    assert int(lines["baselineRows", "rows", "", "Drug", "count"]) == report.baseline[0]["count"]
    assert lines["flow", "study", "", "", "analysed"] == "303"


def test_the_page_offers_the_saved_figures_and_has_none_within_a_table(report, tmp_path):
    report.save_figures(tmp_path / "new")
    page, saved = report.to_text(), {file.name: file.read_bytes() for file in (tmp_path / "new").iterdir()}
    links = re.findall(r'download="study-(.*?)" href=".*?base64,(.*?)"', page)
    assert {name: base64.b64decode(data) for name, data in links} == saved
    assert "Analysed: 303" in texts(saved["flow.svg"])
    assert "arm, Placebo vs Drug, where smoker is no" in " ".join(texts(saved["forest.svg"]))
    assert "<svg" not in "".join(re.findall(r"(?s)<table.*?</table>", page))


@pytest.mark.parametrize("by", ["arm", None])
def test_no_crude_ratio_gives_few_events_away(by):
    table = trial()
    is_treated = table.arm == "drug"
    table["ill"] = np.where(is_treated, first(table, is_treated, 3), table.ill)
    found = paper(table, "ill ~ arm + smoker", by=by).to_dict()
    assert [item.get("reason") for item in found["crude"]] == [HIDDEN, None]
    assert counts(found["baseline"]["events"]) == [None, None] * bool(by) + [table.ill.sum()]
    assert found["coefficients"][1]["estimate"] > 0


@pytest.mark.costly
@pytest.mark.parametrize("values", [(1, 0), (2, 1), ("rare", "usual")])
def test_no_mean_or_difference_gives_a_small_cell_away(values):
    table = trial()
    table["sign"] = np.where(first(table, table.arm == "drug", 2) | first(table, table.arm != "drug", 30), *values)
    lines = [row for row in paper(table, "ill ~ 1", by="arm", describe=["sign"]).baseline if row["variable"] == "sign"]
    figures = ("count", "percent", "mean", "median", "standardised_difference")
    assert {row["group"] for row in lines if any(row[name] is not None for name in figures)} == {None}


def test_the_total_less_the_arms_does_not_describe_a_few_rows_without_an_arm():
    table = trial()
    table.loc[:1, "arm"] = None
    found = paper(table, "ill ~ age", by="arm").to_dict()["baseline"]
    means = [cell["mean"] for cell in found["variables"][0]["numbers"]["groups"].values()]
    assert [line.count(None) for line in (counts(found["rows"]), counts(found["events"]), means)] == [1, 1, 1]


def test_the_true_total_does_not_give_away_what_a_member_left_out_of_the_survey():
    table = trial(302, sites=3)
    table["ill"] = np.where(table.centre == 0, first(table, table.centre == 0, 2), table.ill)
    found = paper(table, "ill ~ arm", limits=Disclosure(allow_small_groups=True)).to_dict()
    *sites, total = counts(named(found["table1"])["ill"]["levels"][1], "sites")
    assert (sites[0], total) == (None, table.ill.sum())
    assert total - sum(filter(None, sites)) >= 5


@pytest.mark.slow
def test_a_site_without_rows_is_no_cover_for_a_hidden_mean():
    table = trial(sites=4)
    table.loc[table.centre == 3, "ill"] = None
    table["sex"] = 1 + np.where(table.centre == 0, first(table, table.centre == 0, 2), table.age % 2)
    found = paper(table, "ill ~ sex").to_dict()
    means = named(found["table1"])["sex"]["numbers"]["sites"]
    assert [site for site, cell in means.items() if cell["mean"]] == ["site-2"]
    assert "180 observations from 3 sites" in found["methods"]


@pytest.mark.slow
def test_a_site_whose_events_are_hidden_has_no_crude_estimate():
    table = trial(400, sites=4)
    table["ill"] = np.where(table.centre == 0, first(table, table.centre == 0, 2), table.ill)
    found = paper(table, "ill ~ arm", by="arm", siteEstimates=True).to_dict()
    events, effects = named(found["table1"])["ill"]["levels"][1]["sites"], found["siteEffects"][0]
    shown = [site for site, item in effects["sites"].items() if item["estimate"] is not None]
    assert [events[site]["count"] is not None for site in shown] == [True, True]
    assert effects["test"]["degreesOfFreedom"] == 1


@pytest.mark.parametrize(
    ("outside", "gaps", "expected"),
    [(10, 20, [240, 10, 230, 20, 210]), (10, 2, [None, 10, None, None, 228]), (1, 20, [None, None, 239, 20, 219])],
)
def test_no_difference_within_the_flow_is_small(outside, gaps, expected):
    table = trial()
    table.loc[: outside - 1, "age"], table.loc[240 - gaps :, "ill"] = 15, None
    flow = paper(table, "ill ~ 1", subset="age >= 18").flow
    assert [flow[key] for key in ("offered", "outside_subset", "eligible", "incomplete", "analysed")] == expected
    assert flow["missing"] == {"ill": expected[3]}


def test_curves_have_medians_and_numbers_at_risk_and_their_names_stay_text():
    table, name = trial().assign(ill=1), "<b>&{{7*7}}"
    table["arm"] = table.arm.replace("drug", name)
    report, times = paper(table, "Surv(years, ill == 1) ~ arm", by="arm"), table.years[table.arm == name]
    curve = named(report.to_dict()["survival"], "group")[name]
    assert curve["median"] == pytest.approx(times.median())
    assert [at["count"] for at in curve["atRisk"]] == [(times >= at["time"]).sum() for at in curve["atRisk"]]
    assert {name, str(len(times))} < {*texts(report.figures["survival"])}
    figure = report.figures["survival"]
    assert (figure.count("<polyline"), figure.count("<polygon"), figure.count("Log-rank p")) == (2, 2, 1)
    assert name not in report.to_text()
    assert {test["section"] for test in report.tests} == {"logRank", "proportionalHazards"}


@pytest.mark.slow
def test_a_group_of_few_rows_has_no_curve():
    table = trial()
    table.loc[:2, "arm"] = "both"
    assert {row["group"] for row in paper(table, "Surv(years, ill) ~ 1", by="arm").survival} == {"drug", "placebo"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("formula", "settings", "ratio", "words"),
    [
        ("ill ~ arm", {"model": "poisson", "robust": True}, "risk ratio", "errors were robust"),
        ("visits ~ arm + cluster(family)", {"model": "poisson"}, "rate ratio", "clustering by family"),
        ("grade ~ arm", {"model": "ordinal"}, "common odds ratio", "Thresholds, as log odds: 1|2"),
        ("pressure ~ arm + (1 | .site)", {}, None, "random intercepts: "),
        ("stage ~ .site", {"positive": ["late"]}, "odds ratio", "as opposed to early or middle"),
        ("crp ~ 1", {"parameters": {"recode": {"crp": {"factor": 10}}}}, None, "crp was harmonised (multiplied by 10)"),
        ("ill ~ 0 + arm", {}, "odds ratio", "its own baseline, not a comparison"),
        ("ill ~ age + I(2 * age)", {}, "odds ratio", "No estimate of I(2 * age): "),
        ("ill ~ arm", {"by": "arm", "siteEstimates": True}, "odds ratio", "Random effects"),
    ],
)
def test_the_page_says_what_was_fitted(formula, settings, ratio, words):
    report = paper(trial(), formula, **settings)
    assert report.to_dict()["ratio"] == ratio
    assert words in report.to_text()


def test_many_sites_are_printed_as_a_range():
    table = pd.DataFrame({"centre": np.repeat(range(6), 20), "ill": np.arange(120) % 20 < np.repeat(range(5, 11), 20)})
    printed, folded = paper(table, "ill ~ 1").to_text().split("<details>")
    assert ("25.0 to 50.0 %" in printed, "<th>site-5" in printed, "<th>site-5" in folded) == (True, False, True)


@pytest.mark.slow
def test_the_unit_in_a_file_stands_beside_its_column():
    units = pd.DataFrame({"centre": [0, 1], "crp": "mg/L", "pressure": "mmHg"})
    report = paper(pd.concat([units, trial()[units.columns]]), "pressure ~ crp")
    assert report.to_dict()["titles"] == {"crp": "mg/L", "pressure": "mmHg"}
    assert "crp (mg/L)" in report.to_text()


def test_warnings_spell_levels_as_the_tables_do(table):
    ward = np.where(first(table, table.ill == 0, 20), "North (B)", np.where(table.index % 2, "North", "East"))
    warnings = paper(table.assign(ward=ward), "ill ~ ward").to_dict()["warnings"]
    assert any("no estimate of ward=North (B): " in line for line in warnings)


def test_the_codes_of_an_event_have_no_mean(table):
    found = paper(table.assign(code=np.where(table.ill, 2, table.index % 2)), "Surv(age, code == 2) ~ arm").to_dict()
    assert {*named(found["baseline"]["variables"])} == {*named(found["table1"])} == {"age", "arm"}
    assert found["baseline"]["events"]["overall"]["count"] == table.ill.sum()


def test_a_factor_of_a_column_is_named_as_the_column():
    formula = 'Surv(years, ill) ~ relevel(arm, ref = "placebo") + factor(grade) + strata(.site)'
    report = paper(trial(), formula, by="arm", site_estimates=True)
    found = report.to_dict()
    assert [*named(found["coefficients"], "term")] == ["arm=drug", "grade=2", "grade=3"]
    assert [*named(found["proportionalHazards"])] == ["arm", "grade", "GLOBAL"]
    assert (found["siteEffects"][0]["term"], found["tests"][0]["name"]) == ("arm=drug", "grade")
    assert "grade" in named(found["baseline"]["variables"])
    page = re.sub("href=.*", "", report.to_text())
    assert page.count("relevel(") == page.count("factor(") == page.count("Surv(")  # only in the formula


def test_two_forms_of_a_column_keep_their_names():
    terms = named(paper(trial(), "ill ~ factor(grade) + grade:age").to_dict()["coefficients"], "term")
    assert {"factor(grade)=2", "grade:age"} < terms.keys()


@pytest.mark.parametrize(
    ("column", "title", "expected"),
    [
        ("creatinine", "Serum creatinine (mg/dl)", "Serum creatinine (mg/dl)"),
        ("bmi", "Body mass index (kg/m2)", "bmi: Body mass index (kg/m2)"),
        ("age", "Stage", "age (Stage)"),
        ("l", "mg/l", "l (mg/l)"),
    ],
)
def test_a_label_repeats_neither_name_nor_parentheses(column, title, expected):
    assert Report.model_construct(titles={column: title}).titled(column) == expected
