"""Read the rows for a prediction: their identifiers, and wrong cells."""

import io

import pandas as pd
import pytest

from fedjob_client.errors import DataError
from fedjob_protocol._tables.preparation import Feature, Preparation
from fedjob_protocol._tables.summary import Design, Outcome
from fedjob_workloads._tables.site.prediction import read_rows

MODEL = Preparation(
    design=Design(outcome=Outcome.VALUES, label="cost"), features=(Feature(key="age"), Feature(key="smoker"))
)


def read(content, id_column=None, name="new.csv"):
    return read_rows(None, {name: content}, {}, MODEL, id_column)


def test_identifiers_stay_as_they_are_written():
    assert read(b"Case,age,smoker\n007,50,yes\n7,60,no\n,61,no\n", "case").verbatim == ["007", "7", ""]
    rows = [{"case": "A1", "age": 50, "smoker": 1}, {"case": "a1", "age": 60, "smoker": 0}]
    assert read_rows(rows, {}, {}, MODEL, "Case").verbatim == ["A1", "a1"]


@pytest.mark.parametrize("ids", [[12345678901.0, 2.0], [2**60 + 1, 2]])
def test_numeric_identifiers_keep_their_digits(ids):
    pd.DataFrame({"case": ids, "age": [50, 60], "smoker": [0, 1]}).to_parquet(file := io.BytesIO())
    assert read(file.getvalue(), "case", "new.parquet").verbatim == [str(int(each)) for each in ids]


def test_an_absent_identifier_is_refused():
    with pytest.raises(DataError, match="has no column 'case' to identify the rows; name one of age, smoker"):
        read(b"age,smoker\n50,yes\n", "case")


@pytest.mark.parametrize(
    ("row", "problem"),
    [
        (b"60,maybe", "'maybe' in column smoker is not a number, nor yes or no"),
        (b"no,no", "'no' in column age is not a number"),
    ],
)
def test_a_wrong_cell_gets_advice_that_needs_no_manifest(row, problem):
    with pytest.raises(DataError, match=f"line 3: {problem}; correct the cell, or leave it empty"):
        read(b"age,smoker\n50,yes\n" + row)
