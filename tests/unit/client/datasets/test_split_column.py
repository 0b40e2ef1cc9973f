"""The words of a given split."""

import pytest

from fedjob_client.errors import ColumnError
from fedjob_workloads._tables.reading.split_column import given_split, is_split_column


def split_of(*cells):
    return given_split("part", cells, "a.csv", lambda row: row + 2)


@pytest.mark.parametrize(
    ("name", "cells", "expected"),
    [
        ("anything", ["Train", "TEST", ""], True),
        ("cohort", ["training set", "hold-out"], True),
        ("Split", ["train"], True),
        ("split", ["train", "tset"], True),
        ("split", ["left", "right"], False),
        ("vehicle", ["train"], False),
        ("arm", ["test", "control"], False),
        ("activity", ["training", "test", "rest"], False),
    ],
)
def test_a_split_is_recognised_by_its_words(name, cells, expected):
    assert is_split_column(name, cells) is expected


def test_test_rows_are_reserved_only_beside_validation_rows():
    assert split_of("train", "test").is_held_out.tolist() == [False, True]
    assert not split_of("train", "test").is_reserved.any()
    assert split_of("train", "dev", "test").is_held_out.tolist() == [False, True, True]
    assert split_of("train", "dev", "test").is_reserved.tolist() == [False, False, True]


@pytest.mark.parametrize(("cell", "fault"), [("Miller", "an unknown word"), (" ", "a missing value")])
def test_another_cell_is_refused_and_not_quoted(cell, fault):
    with pytest.raises(ColumnError, match=f"line 3 has {fault} in column 'part'") as caught:
        split_of("train", cell)
    assert "Miller" not in str(caught.value)
