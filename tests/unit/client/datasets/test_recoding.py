"""Rules for single columns, dates as days, and the identifiers of patients."""

import datetime as dt

import numpy as np
import pytest

from fedjob_client.errors import DataError, RefusedError
from fedjob_protocol._messages.group_data import united_parameters
from fedjob_protocol._tables.summary import Kind
from fedjob_protocol.config import DataOverride, DataSpec
from fedjob_workloads._tables.reading.options import Wanted
from tests.unit.client.datasets.test_reading import column, content_of, parquet, read, values, workbook

DATED = Wanted(dates=frozenset({"date"}))
DAY = (dt.date(2021, 3, 14) - dt.date(1970, 1, 1)).days


@pytest.mark.parametrize(
    ("cells", "rule", "expected"),
    [
        (["57", "999", "NA"], {"factor": 0.01, "missing": [999]}, [0.57, None, None]),
        (["10", "-40"], {"factor": 1.8, "shift": 32}, [50, -40]),
        (["1", "2.0", "9"], {"values": {1: 2, 2: 1}}, [2, 1, 9]),
        (["1", "2"], {"values": {1: "male", 2: "female"}}, ["male", "female"]),
        (["Died", "dead", "alive"], {"values": {"died": "dead"}}, ["dead", "dead", "alive"]),
        (["x", ""], {"values": {"x": True, "": False}}, [1, 0]),
        (["1,5", "trace", "99,9"], {"values": {"trace": 0.125}, "missing": [99.9]}, [1.5, 0.125, None]),
        (["<0,5", "2,5", "> 100"], {"below": "Half", "above": "Limit", "factor": 10}, [2.5, 25, 1000]),
        (["≤4", "5", ">=9"], {"below": "Zero", "above": "Missing"}, [0, 5, None]),
        (["3", ".a", ".Z"], {}, [3, None, None]),
        (["low", ".b"], {}, ["low", None]),
        ([".c", ".py"], {}, [".c", ".py"]),
    ],
)
def test_a_rule_gives_the_values_that_are_meant(cells, rule, expected):
    assert values(column(cells, "Wert", recode={"x": {"from": "wert", **rule}})) == expected


def test_a_rule_touches_only_its_column_and_its_results_are_no_codes():
    table = read("a,b\n9.9,7\n99,8\n7,99\n", missingValues=[99], recode={"a": {"factor": 10, "missing": [7]}})
    assert content_of(table) == {"a": [99, None, None], "b": [7, 8, None]}
    assert content_of(read("a,b\n1,2\n", recode={"a": {"from": "b"}, "b": {"from": "a"}})) == {"a": [2], "b": [1]}


@pytest.mark.parametrize(
    ("rules", "message"),
    [
        ({"agee": {"factor": 2}}, "has no column 'agee' for data.parameters.recode.agee; it has age"),
        ({"x": {"from": "age"}, "z": {"from": "age"}}, "both read column 'age'"),
        ({"age": {"from": "crp"}}, "has a column 'age' already"),
        ({"x": {"from": "hiv"}}, "renames column 'hiv', which ignore lists"),
        ({}, "line 3: '<5' .*recode: {crp: {below: Half}}"),
        ({"lab": {"from": "crp", "factor": 2}}, "line 3: '<5' .*recode: {lab: {below: Half}}"),
    ],
)
def test_a_rule_that_does_not_fit_is_refused(rules, message):
    with pytest.raises(DataError, match=message):
        read("age,crp,hiv\n50,7,0\n60,<5,1\n70,8,0\n", Wanted(ignored=frozenset({"hiv"})), recode=rules)


def test_an_identifier_stays_one_under_another_name_and_unit():
    content = "a,mrn\n" + "".join(f"1,{row**2}\n" for row in range(30))
    rules = {"dose": {"from": "mrn", "factor": 0.3}}
    table = read(content, recode=rules)
    assert (table.columns["dose"].kind, list(table.identifiers)) == (Kind.IDENTIFIER, ["dose"])
    with pytest.raises(RefusedError, match="'dose' has identifiers"):
        read(content, Wanted(numeric=frozenset({"dose"}), released=frozenset()), recode=rules)


def test_the_rules_of_a_group_add_to_those_of_the_job():
    job = DataSpec(name="table", parameters={"recode": {"age": {"missing": [999]}, "crp": {"below": "Half"}}})
    group = DataOverride(parameters={"recode": {"Age": {"from": "alter"}, "crp": {"below": "Zero"}}})
    expected = {"age": {"missing": [999], "from": "alter"}, "crp": {"below": "Zero"}}
    assert united_parameters(job, group) == {"recode": expected}


@pytest.mark.parametrize(
    ("cell", "rule", "later"),
    [
        *((cell, {}, 0) for cell in ("2021-03-14", "2021/3/14", "14.03.2021", "3/14/2021", "20210314", "44269")),
        *((cell, {}, 0) for cell in ("14mar2021", "14. März 2021", "Sunday, March 14th, 2021", "March 14, 2021")),
        *((cell, {}, 0.75) for cell in ("2021-03-14T20:00:00+02:00", "3/14/2021 6:00 PM", "14MAR2021:18:00:00")),
        ("04/03/2021", {"dates": "DMY"}, -10),
        ("04/03/2021", {"dates": "MDY"}, 20),
        ("14-Mar-21", {"dates": "DMY", "lastYear": 2021}, 0),
        ("14.03.21", {"dates": "DMY", "lastYear": 2020}, -36_525),
        ("22353", {"dates": "Stata"}, 0),
    ],
)
@pytest.mark.parametrize("gap", ["", "?"])
def test_written_dates_become_days(cell, rule, later, gap):
    found = column([cell, gap], "date", DATED, recode={"date": rule})
    np.testing.assert_array_equal(found.days, [DAY + later, np.nan])


def test_typed_dates_become_days_if_they_are_wanted():
    noon = dt.datetime.fromisoformat("2021-03-14T12:00")
    for content in (parquet({"date": [noon], "x": [1]}), workbook([["date", "x"], [noon, 1]])):
        assert read(content, DATED).columns["date"].days.tolist() == [DAY + 0.5]
        assert read(content).columns["date"].days is None
    assert column(["10:30", "11:00"], "date", DATED).days is None
    assert np.isnan(column(["1900-01-01", "2021-03-14"], "date", DATED, missingValues=["1900-01-01"]).days[0])
    assert column([44269, 44300], "visit").kind is Kind.DATE


@pytest.mark.parametrize(
    ("cells", "message"),
    [
        (["01/01/2021", "04/03/2021"], "line 3: .* order of day, month and year; .*{date: {dates: DMY}}"),
        (["14/03/2021", "03/14/2021"], "line 3: .* another order"),
        (["2021-02-28", "2021-02-30"], "line 3: .* is no date"),
        (["14/03/48"], "has no century; .*lastYear"),
        (["22353"], "is a number; .*dates: Excel"),
    ],
)
def test_doubtful_dates_are_refused(cells, message):
    with pytest.raises(DataError, match=message):
        column(cells, "date", DATED)


@pytest.mark.parametrize("name", ["subject", "seqno", "patient_id", "usubjid", "id"])
def test_identifiers_are_found_although_they_repeat(name):
    content = f"{name},site_id,x\n" + "".join(f"{100 + row // 5},{row % 12},1\n" for row in range(60))
    found = read(content, Wanted(only=frozenset("x"))).identifiers
    assert {key: codes.tolist() for key, codes in found.items()} == {name: [row // 5 for row in range(60)]}
    assert read(content).columns[name].kind is Kind.IDENTIFIER
    assert read(content, Wanted(ignored=frozenset({name}))).identifiers.keys() == found.keys()


def test_groups_unite_the_spellings_of_a_number():
    table = read("g,x\n7,1\n 007,1\n7.0,1\nNA,1\n0,1\n,1\n", Wanted(groups=frozenset("g"), only=frozenset("x")))
    assert table.groups["g"].tolist() == [0, 0, 0, -1, 1, -1]
