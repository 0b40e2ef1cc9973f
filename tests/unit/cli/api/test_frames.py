"""The data frames of `fedjob.fit` reach a client as their CSV files would."""

import numpy as np
import pandas as pd
import pytest

from fedjob import DataError, UsageError
from fedjob._api.fit_arguments import check_arguments
from fedjob._api.frame_categories import category_warnings
from fedjob._api.frames import site_files
from fedjob_client._datasets.reading.options import FileFormat, Wanted
from fedjob_client._datasets.reading.reader import read_table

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
    ],
)
def test_a_column_is_read_like_that_of_a_csv_file(cells, tmp_path):
    frame = pd.concat([pd.DataFrame({"dose": cells, "age": [50, 61, 72, 43]})] * 10).set_index("age")
    before = frame.copy()
    (file,), _ = site_files({"north": frame}, tmp_path)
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
    assert site_files({"../Köln": FRAME}, tmp_path) == ([tmp_path / "koln.parquet"], ["koln"])


def test_categories_that_r_would_code_differently_get_one_warning():
    arm = pd.Categorical(["drug", "placebo", "drug"], ["placebo", "drug"])
    frame = pd.DataFrame({"arm": arm, "stage": pd.Categorical([1, 2, 3])})
    tables = {"north": frame, "south": frame.copy(), "west": "west.csv"}
    of_arm, of_stage = category_warnings(tables, "ill ~ .")
    assert of_arm.endswith('relevel(arm, ref = "placebo")')
    assert of_stage.endswith("factor(stage)")
    assert not category_warnings(tables, 'ill ~ relevel(arm, ref = "placebo") + factor(stage) + .site')


@pytest.mark.parametrize(
    ("formula", "name", "message"),
    [(["a.csv"], "by", "must be the formula"), ("y ~ x", "subest", "mean subset"), ("y ~ x", "family", "model=")],
)
def test_a_slip_in_the_arguments_gets_its_remedy(formula, name, message):
    with pytest.raises(UsageError, match=message):
        check_arguments(formula, dict.fromkeys(["time_grid", "missingValues", "label", name]))
