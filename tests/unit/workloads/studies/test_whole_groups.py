"""No table of a report tells that a whole group has a value, unless the study's definitions say so anyway."""

import csv
import io

import numpy as np
import pytest

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_operator._report.document import HIDDEN
from fedjob_workloads._studies.paper.definitions import is_fixed
from fedjob_workloads._tables.formula.parser import parse
from tests.unit.workloads.studies.papers import paper
from tests.unit.workloads.studies.test_report import counts, named
from tests.unit.workloads.studies.trials import trial


@pytest.fixture(scope="module")
def table():
    """All 24 patients in the ward icu have each sign."""
    table = trial(360, sites=3)
    in_icu = table.index < 24
    has_sign = in_icu | (table.index % 5 == 0)
    return table.assign(
        ward=np.where(in_icu, "icu", np.where(table.index < 140, "east", "west")),
        word=np.where(has_sign, "present", "absent"),
        flag=has_sign * 1,
        code=has_sign + 1,
        dose=np.where(in_icu, 0.1, table.crp),
    )


def lines(report, variable):
    return [line for line in report.baseline if line["variable"] == variable]


def variable_of(report, name):
    return named(report.to_dict()["baseline"]["variables"])[name]


@pytest.fixture(scope="module")
def by_ward(table):
    return paper(table, "ill ~ age", by="ward", describe=["word", "flag", "code", "dose"])


@pytest.mark.parametrize("name", ["word", "flag", "code", "dose"])
def test_a_value_of_a_whole_group_is_hidden_with_the_next_group(by_ward, name):
    found = variable_of(by_ward, name)
    for row in found["levels"] or [found["numbers"]]:
        shown = [ward for ward, cell in row["groups"].items() if any(value is not None for value in cell.values())]
        assert shown == ["west"]
    assert found["standardisedDifference"] is None
    assert counts(found["missing"]) == [0] * 4


def test_every_format_hides_it(by_ward):
    cells = [line for line in csv.reader(io.StringIO(by_ward.to_text("csv"))) if "flag" in line and "icu" in line]
    assert {tuple(line[-2:]) for line in cells if line[0] == "baseline"} == {("isHidden", "True")}
    assert {line["count"] for line in lines(by_ward, "flag") if line["group"] == "icu"} <= {None, 0}
    assert "(100.0" not in by_ward.to_text()


@pytest.mark.parametrize("event", [0, 1])
def test_a_group_with_no_events_or_only_events_has_no_count_and_no_crude_estimate(table, event):
    table = table.assign(ill=np.where(table.ward == "icu", event, table.ill), unit=table.ward)
    found = paper(table, "ill ~ unit + age", by="ward").to_dict()
    assert counts(found["baseline"]["events"]) == [None, None, table.ill[table.ward == "west"].sum(), table.ill.sum()]
    assert [term.get("reason") for term in found["crude"]] == [HIDDEN, HIDDEN, None]


def test_the_rows_without_a_group_are_a_group(table):
    table = table.assign(ward=table.ward.replace("icu", None))
    report = paper(table, "ill ~ age", by="ward", describe=["flag", "dose"])
    assert counts(variable_of(report, "flag")["levels"][0])[0] is None
    assert [cell["mean"] is None for cell in variable_of(report, "dose")["numbers"]["groups"].values()] == [True, False]


def test_a_value_of_the_whole_sample_is_hidden_even_by_name(table):
    report = paper(table, "pressure ~ age", subset='ward == "icu"', describe=["word", "flag", "dose", "ward"])
    assert [row["name"] for row in variable_of(report, "word")["levels"]] == ["(Other)"]
    assert counts(variable_of(report, "flag")["levels"][1]) == [None]
    assert variable_of(report, "dose")["numbers"]["overall"]["mean"] is None
    assert "present" not in report.to_text("json")
    for row in named(report.to_dict()["table1"])["flag"]["levels"]:
        assert counts(row, "sites") == [None] * 4
    (own,) = variable_of(report, "ward")["levels"]
    assert (own["name"], own["overall"]["percent"]) == ("icu", 100)


def test_a_single_group_has_no_name_unless_the_subset_gives_it(table):
    def groups(by):
        return [*paper(table, "pressure ~ age", subset='ward == "icu"', by=by).to_dict()["baseline"]["rows"]["groups"]]

    assert (groups("word"), groups("ward")) == (["(Other)"], ["icu"])


def test_zeros_that_follow_from_the_definitions_stay(table):
    derived = {"late": 'stage == "late"', "band": "cut(age, c(0, 40, 60, 100))"}
    table = table.assign(crp=table.crp.where(table.stage != "early"), word=table.word.where(table.stage != "early"))
    settings = {"subset": "flag > 0 & age > 40", "describe": ["late", "band", "flag", "crp"], "derived": derived}
    report = paper(table.assign(flag=(table.index % 9 > 0) * 1), "ill ~ age", by="stage", **settings)
    assert [counts(row).count(0) for row in variable_of(report, "late")["levels"]] == [1, 2]
    assert counts(variable_of(report, "flag")["levels"][0]) == [0] * 4
    assert None not in [count for row in variable_of(report, "band")["levels"] for count in counts(row)]
    assert variable_of(report, "crp")["missing"]["groups"]["early"]["percent"] == 100
    assert counts(paper(table, "ill ~ age", by="ill").to_dict()["baseline"]["events"])[0] == 0


@pytest.mark.parametrize(
    ("variable", "subset", "expected"),
    [
        ("sex", '(sex == "f") & age > 3', True),
        ("factor(sex)", 'sex %in% c("f")', True),
        ("age >= 50", "age >= 50", True),
        ("smokes", "!smokes", True),
        ("sex", 'sex == "f" | age > 3', False),
        ("sex", 'sex %in% c("f", "d")', False),
        ("stage", 'stage != "I"', False),
        ("stage", "stage == grade", False),
        ("stage", "!is.na(stage)", False),
        ("age", "round(age) == 50", False),
        (".site", "age == 50", False),
    ],
)
def test_only_a_plain_condition_fixes_a_variable(variable, subset, expected):
    assert is_fixed(parse(variable), [parse(subset)]) is expected


@pytest.mark.parametrize("limits", [{}, {"limits": Disclosure(allow_small_groups=True)}])
def test_a_value_of_a_whole_site_is_hidden_with_another_site(table, limits):
    at_first = table.centre == 0
    table = table.assign(flag=table.flag | at_first, dose=table.dose.mask(at_first, 0.1), ill=table.ill * ~at_first)
    table = table.assign(word=table.word.mask(at_first, "absent"))
    found = named(paper(table, "ill ~ age", describe=["flag", "word", "dose"], **limits).to_dict()["table1"])
    for row in (*found["flag"]["levels"], *found["word"]["levels"], *found["ill"]["levels"]):
        assert [count is None for count in counts(row, "sites")] == [True, True, False, False]
    assert [cell["mean"] is None for cell in found["dose"]["numbers"]["sites"].values()] == [True, True, False]


def test_the_balance_shows_no_share_of_a_whole_arm(table):
    is_treated = table.arm == "drug"
    rare = np.where(table.index % 30 == 0, "early", np.where(table.index % 2, "late", "middle"))
    stage = np.where(is_treated & (rare == "early"), "late", rare)  # the reference has no treated patient
    report = paper(table.assign(stage=stage), "ill ~ arm", propensity="arm ~ stage + age + factor(grade)")
    shown = [line["term"] for line in report.to_dict()["balance"] if line["treatedBefore"] is not None]
    assert (shown[0], len(shown)) == ("age", 4)  # and the three grades


def test_a_subgroup_does_not_show_that_it_has_a_whole_group_or_none_of_it(table):
    models = {"with": {"subset": "flag == 1"}, "without": {"subset": "flag == 0"}}
    for model in paper(table, "pressure ~ age", by="ward", models=models).to_dict()["models"].values():
        rows = model["baseline"]["rows"]["groups"]
        assert {ward: cell["count"] for ward, cell in rows.items()} == dict.fromkeys(["east", "icu", "west"])


def test_a_subgroup_does_not_show_that_it_has_all_events(table):
    table = table.assign(ill=table.ill * (table.age > 40))
    report = paper(table, "ill ~ crp", models={"older": {"subset": "age > 40"}})
    assert (report.flow["events"], report.models["older"].flow["events"]) == (table.ill.sum(), None)
