"""The data frames of `fedjob.fit` reach a client as their CSV files would."""

import sys

import numpy as np
import pandas as pd
import pytest

from fedjob import DataError, UsageError
from fedjob_workloads._tables.api.arguments import check_arguments, tables_request
from fedjob_workloads._tables.api.frame_converter import plain_frame
from fedjob_workloads._tables.api.frame_parameters import with_frame_types
from fedjob_workloads._tables.api.frames import site_files
from fedjob_workloads._tables.reading.options import FileFormat, Wanted
from fedjob_workloads._tables.reading.reader import read_table, table_of

FRAME = pd.DataFrame({"age": [50, 60]})


@pytest.mark.parametrize(
    "cells",
    [
        pd.Series([1.5, "?", 3, None], dtype=object),
        pd.Series([1, None, 3, 4], dtype="Int64"),
        pd.Series([0.1, np.nan, 0.3, 1e-7], dtype="float32"),
        pd.Series([True, False, None, True], dtype="boolean"),
        pd.Series(["a", None, "b", "a"], dtype="category"),
        pd.cut(pd.Series([1, 5, None, 9]), [0, 5, 10]),
        pd.Series([0.1, np.nan, 0.3, 5.7], dtype="float16"),
        pd.Series([0, np.nan, 0, 5.5], dtype="Sparse[float]"),
    ],
)
def test_a_column_is_read_like_that_of_a_csv_file(cells, tmp_path):
    frame = pd.concat([pd.DataFrame({"dose": cells, "age": [50, 61, 72, 43]})] * 10).set_index("age")
    before = frame.copy()
    (file,), _, _ = site_files({"north": frame}, tmp_path)
    ours = read_table(file, FileFormat(), Wanted()).columns
    expected = read_table(frame.to_csv().encode(), FileFormat(), Wanted()).columns
    for key in ("age", "dose"):
        assert (ours[key].kind, ours[key].levels) == (expected[key].kind, expected[key].levels)
        np.testing.assert_array_equal(ours[key].values, expected[key].values)
    pd.testing.assert_frame_equal(frame, before)


@pytest.mark.parametrize(
    ("tables", "message"),
    [
        (FRAME, "by the names of their sites"),
        ([FRAME], "by the names of their sites"),
        ({}, "is empty"),
        ({"a": FRAME, "b": FRAME}, "count twice"),
        ({"St Mary": FRAME, "st. mary": FRAME.copy()}, "both be called st-mary"),
        ({"a": [1, 2]}, "site a has a list"),
        ({"a": pd.concat([FRAME, FRAME], axis=1)}, "two columns 'age'"),
    ],
)
def test_unusable_tables_are_refused(tables, message, tmp_path):
    with pytest.raises((UsageError, DataError), match=message):
        site_files(tables, tmp_path)


def test_the_name_of_a_site_is_no_path(tmp_path):
    assert site_files({"../Köln": FRAME}, tmp_path)[:2] == ([tmp_path / "koln.parquet"], ["koln"])


@pytest.mark.parametrize(
    "cells",
    [
        pd.Series([5.7, np.nan, 0.1], dtype="float32"),
        pd.Series([5.7, None, 0.1], dtype="Float32"),
        pd.Series([5.7, None, 0.1], dtype="float32").astype("category"),
        pd.Series([7, -(2**31), 9], dtype="int32"),
        pd.Series([True, None, False], dtype="boolean"),
        pd.to_timedelta(pd.Series([36, None, 12]), "h"),
        pd.to_datetime(pd.Series(["2020-01-02 12:00", None, "2021-03-04 00:00"])).dt.tz_localize("Europe/Berlin"),
        pd.Series(["2020Q1", None, "2019Q4"], dtype="period[Q]"),
        pd.Series(["2020-01-02", None, "2019-03-04"], dtype="period[D]"),
        pd.cut(pd.Series([1, None, 9]), [0, 5, 10]),
    ],
)
def test_predict_reads_a_column_as_fit_does(cells, tmp_path):
    frame = pd.DataFrame({"dose": cells, "age": [50, 61, 72]})
    wanted = Wanted(dates=frozenset({"dose"}))
    (file,), _, _ = site_files({"north": frame}, tmp_path)
    fitted = read_table(file, FileFormat(), wanted).columns["dose"]
    predicted = table_of(plain_frame(frame, "it").rows(), FileFormat(), wanted).columns["dose"]
    assert (predicted.kind, predicted.levels) == (fitted.kind, fitted.levels)
    np.testing.assert_array_equal(predicted.values, fitted.values)
    np.testing.assert_array_equal(predicted.days, fitted.days)
    values = fitted.values if fitted.days is None else fitted.days  # noqa: PD011 - not pandas
    assert (np.isnan(values) | (values == -1)).tolist() == [False, True, False]


def told(formula, *frames, model=None, **parameters):
    """Return the parameters that some frames add to a job, and their warnings."""
    request = tables_request(["a.csv"], {"formula": formula, "model": model, **parameters})
    request, warnings = with_frame_types(request, [plain_frame(frame, "it") for frame in frames])
    return {name: request.parameters[name] for name in ("categorical", "order") if name in request.parameters}, warnings


def category(*levels):
    return pd.DataFrame({"ill": 1, "treated": 1, "x": pd.Categorical(levels, levels)})


CODES = {"categorical": ["x"]}
ORDERED = {"categorical": ["x"], "order": {"x": ["placebo", "drug"]}}


@pytest.mark.parametrize(
    ("formula", "parameters", "levels", "expected"),
    [
        ("ill ~ .", {}, (1, 2, 3), CODES),
        ("ill ~ treated", {"propensity": "treated ~ x"}, (1, 2, 3), CODES),
        ("ill ~ treated", {"models": [{"name": "more", "formula": "ill ~ x"}]}, (1, 2, 3), CODES),
        ("ill ~ treated", {"by": "x"}, ("placebo", "drug"), ORDERED),
        ("ill ~ x", {}, ("placebo", "drug"), ORDERED),
        (None, {"label": "ill"}, (1, 2, 3), CODES),
        ("x ~ ill", {"model": "ordinal"}, ("high", "low", "middle"), {}),
        ("ill ~ x", {}, ("drug", "placebo"), {}),
        ("ill ~ x", {}, (0, 1), {}),
        ("ill ~ treated", {}, (3, 2, 1), {}),
        ("ill ~ x", {"numeric": ["x"]}, (3, 2, 1), {}),
        ("ill ~ .", {}, tuple(range(60)), {}),
        ('ill ~ relevel(x, ref = "placebo")', {}, ("placebo", "drug"), {}),
    ],
)
def test_categories_reach_the_job_where_a_file_would_lose_them(formula, parameters, levels, expected):
    assert told(formula, category(*levels), **parameters) == (expected, [])


def test_an_ordered_type_states_even_the_sorted_order_of_an_outcome():
    frame = category("a", "b", "c").astype({"x": pd.CategoricalDtype(["a", "b", "c"], ordered=True)})
    assert told("x ~ ill", frame, model="ordinal")[0]["order"] == {"x": ["a", "b", "c"]}


def test_the_orders_of_several_frames_are_joined():
    parameters, warnings = told("ill ~ x", category("low", "high"), category("none", "low", "middle", "high"))
    assert (parameters["order"], warnings) == ({"x": ["none", "low", "middle", "high"]}, [])
    parameters, (warning,) = told("ill ~ x", category("placebo", "drug"), category("drug", "placebo"))
    assert parameters == ORDERED
    assert "order the categories of column 'x' differently" in warning


def test_categories_that_the_reader_would_lose_are_named():
    assert "'missing' of column 'x' is read as a missing value" in told("ill ~ x", category("a", "missing"))[1][0]
    assert "is recoded" in told("ill ~ x", category(1, 2, 3), recode={"x": {"values": {"1": 2}}})[1][0]
    with pytest.raises(DataError, match="would be read as one number"):
        told("ill ~ x", category("250.1", "250.10"))


def test_a_logical_column_from_r_is_refused_only_if_it_is_used_and_cannot_have_gaps(monkeypatch):
    monkeypatch.setitem(sys.modules, "rpycall", sys)
    frame = pd.DataFrame({"ill": [1, 0], "age": [50, 60], "smoker": [True, False]})
    assert told("ill ~ age", frame) == told("ill ~ smoker", frame.astype({"smoker": "boolean"})) == ({}, [])
    with pytest.raises(DataError, match="pandas_use_nullable_dtypes"):
        told("ill ~ age", frame, subset="smoker")


@pytest.mark.parametrize(
    ("formula", "name", "message"),
    [(["a.csv"], "by", "must be the formula"), ("y ~ x", "subest", "mean subset"), ("y ~ x", "family", "model=")],
)
def test_a_slip_in_the_arguments_gets_its_remedy(formula, name, message):
    with pytest.raises(UsageError, match=message):
        check_arguments({"formula": formula, **dict.fromkeys(["time_grid", "missingValues", "label", name])})
