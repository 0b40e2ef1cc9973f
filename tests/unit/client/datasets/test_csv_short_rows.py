"""Rows of the data set ``csv`` that end before columns which the job does not use."""

import pytest

from fedjob_client.errors import DataError
from fedjob_workloads._tables.csv.cells import read_examples
from fedjob_workloads._tables.csv.parameters import CsvParameters


@pytest.mark.parametrize("remarks", [0, 1, 5])
@pytest.mark.parametrize(("header", "feature", "label"), [("dose,ill,remark\n", "dose", "ill"), ("", "0", 1)])
def test_rows_may_omit_an_unused_last_column(tmp_path, remarks, header, feature, label):
    rows = "".join(f"{row}.5,{row % 2}{',3' * (row < remarks)}\n" for row in range(6))
    (file := tmp_path / "a.csv").write_text(header + rows, encoding="utf-8")
    (table,) = read_examples([file], CsvParameters(features=(feature,), label=label), None)
    assert (table.x[:, 0].tolist(), table.y.tolist()) == ([0.5, 1.5, 2.5, 3.5, 4.5, 5.5], [0, 1] * 3)


@pytest.mark.parametrize("settings", [{"label": "ill"}, {"label": "ill", "features": ["age"]}, {"features": ["dose"]}])
def test_a_row_without_a_used_column_is_refused(tmp_path, settings):
    (file := tmp_path / "a.csv").write_text("dose,ill,age\n1,0,30\n2,1\n3,1,50\n", encoding="utf-8")
    with pytest.raises(DataError, match=r"line 3.* column '?age"):
        read_examples([file], CsvParameters(**settings), None)
