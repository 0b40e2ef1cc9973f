"""Prediction inputs from JSON, npz, CSV and image files, and errors for unreadable files."""

import json

import numpy as np
import pytest

from fedjob import FedjobError
from fedjob._results.inputs import Inputs


def read_inputs(path):
    inputs = Inputs(inputs=path, images=(), image_size=None, is_inverted=False, samples=0)
    return inputs.content()["body"]["inputs"]


def test_json_npz_and_csv_give_the_same_rows(tmp_path):
    rows = [[1.0, 2.5], [3.0, -4.0]]
    (tmp_path / "a.json").write_text(json.dumps(rows))
    np.savez(tmp_path / "a.npz", x=np.array(rows, np.float32), y=np.array([0, 1]))
    np.savez(tmp_path / "only.npz", other=np.array(rows))
    (tmp_path / "a.csv").write_text("1,2.5\n3,-4\n")
    (tmp_path / "named.csv").write_text("\ufefffirst,second\n1,2.5\n\n3,-4\n", encoding="utf-8")
    for name in ("a.json", "a.npz", "only.npz", "a.csv", "named.csv"):
        assert read_inputs(tmp_path / name) == rows, name


@pytest.mark.parametrize(
    ("name", "content", "expected_message"),
    [
        ("a.json", b"[1,", "is not valid JSON"),
        ("a.json", b'{"x": 1}', "has a dict, expected a list of inputs"),
        ("a.csv", b"1,2\n3,x\n", "line 2: 'x' in column 1 is not a number"),
        ("a.json", b"[[1, NaN]]", "has a value that is not finite"),
        ("a.csv", b"1,2\n3,inf\n", "line 2: 'inf' in column 1 is not finite"),
        ("a.csv", b"\xff\xfe1", "line 1 is not in UTF-16"),
        ("a.npz", b"PK\x03\x04 cut", "is not an npz file with numbers"),
        ("a.npz", b"pickle", "is not an npz file with numbers"),
        ("absent.json", None, "No such file"),
    ],
)
def test_unreadable_input_is_reported(tmp_path, name, content, expected_message):
    if content is not None:
        (tmp_path / name).write_bytes(content)
    with pytest.raises(FedjobError) as caught:
        read_inputs(tmp_path / name)
    assert str(caught.value).startswith(f"{tmp_path / name}: ")
    assert expected_message in str(caught.value)


@pytest.mark.parametrize(
    ("arrays", "expected_message"),
    [
        ({"images": np.zeros(2), "labels": np.zeros(2)}, "has the arrays images, labels, expected one named x"),
        ({"x": np.array([[1.0, np.nan]])}, "has a value that is not finite"),
        ({"x": np.array([{"a": 1}], dtype=object)}, "is not an npz file with numbers"),
    ],
)
def test_an_npz_without_numbers_named_x_is_refused(tmp_path, arrays, expected_message):
    np.savez(tmp_path / "a.npz", **arrays)
    with pytest.raises(FedjobError, match=f"a.npz: {expected_message}"):
        read_inputs(tmp_path / "a.npz")
