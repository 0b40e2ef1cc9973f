"""A spreadsheet runs no cell of the predictions."""

import csv
import io

import pytest

from fedjob_protocol._storage.prediction_table import prediction_table, write_csv


def cells(answer, delimiter=",", **leading):
    text = io.StringIO()
    write_csv(prediction_table(answer, {}, leading), text)
    return [*csv.reader(text.getvalue().splitlines(), delimiter=delimiter)]


@pytest.mark.parametrize("delimiter", ",;")
@pytest.mark.parametrize("text", ["=3*4", "+A1", "-2+5", "@SUM(A1)", "\t=A1", "mild;=A1", 'a;"=A1', "\uff1dA1"])
def test_no_class_id_file_or_header_is_a_formula(text, delimiter):
    answer = {"outputs": [text], "labels": [text], "ids": [text], "classes": [text], "probabilities": [[1.0]]}
    header, row = cells(answer, delimiter, file=[text])
    assert not [cell for cell in header + row if cell.lstrip(' "').startswith(tuple("=+-@\uff1d"))]
    assert "".join(row).count("'") == 4


def test_numbers_and_ordinary_text_are_unchanged():
    outputs = [-3, -2.5e-07, float("-inf"), "-1", "a-b", [-1, 2]]
    assert [row[1] for row in cells({"outputs": outputs})[1:]] == ["-3", "-2.5e-07", "-inf", "-1", "a-b", "[-1, 2]"]
