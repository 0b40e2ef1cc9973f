"""Splits that are stated in codes, or in folders with a common stem."""

import shlex

import numpy as np
import pytest

from fedjob._manifest.overrides import apply_overrides
from fedjob_client.errors import ClientError, ColumnError
from fedjob_protocol._tables.summary import Question
from fedjob_workloads._tables.reading.split_codes import CODED_AT_MEMBER, guessed_sides, has_split_title
from tests.support.example_sites import alone, client, folders, picture, refusal, surveyed
from tests.support.visits import visits
from tests.unit.client.datasets.test_texts import offered, written
from tests.unit.workloads.tables import test_held_out_patients as tables

CODED = pytest.mark.parametrize(
    ("title", "codes"),
    [
        ("Train_Val_Test", [1] * 40 + [2] * 12 + [3] * 8),
        ("train/val/test", [1] * 40 + [3] * 12),
        ("partition", [0] * 40 + [1] * 12 + [2] * 8),
        ("Data split", [1] * 40 + [0] * 12),
        ("is_test", [0] * 40 + [1] * 12),
        ("is_valid", [False] * 40 + [True] * 12),
        ("isTrain", ["yes"] * 40 + ["no"] * 12),
    ],
)


def advised(warnings):
    (warning,) = (each for each in warnings if "with codes" in each)
    options = shlex.split(warning.partition(" add ")[2].partition(";")[0])
    return apply_overrides({}, options[1::2])["spec"]["data"]["parameters"]


@CODED
@pytest.mark.parametrize("suffix", [".jsonl", ".csv", ".parquet"])
def test_the_options_in_the_refusal_split_texts(tmp_path, suffix, title, codes):
    path = written(tmp_path / f"a{suffix}", [{"text": f"t{at}", title: code} for at, code in enumerate(codes)])
    survey, (data,) = surveyed("texts", [path], **advised([refusal("texts", path)]))
    assert (len(data.train), list(data.test.x), survey.warnings) == (40, [f"t{at}" for at in range(40, 52)], ())


@CODED
def test_the_options_in_the_refusal_split_a_table(tmp_path, title, codes):
    columns = {key: cells[: len(codes)] for key, cells in visits(each=1).items()} | {title: np.array(codes)}
    with pytest.raises(ColumnError) as caught:
        tables.surveyed(tables.table(tmp_path, columns))
    assert title.lower() not in caught.value.public
    assert tables.table(tmp_path, columns, **advised([str(caught.value)])).test.numbers.tolist() == [*range(40, 52)]


def test_a_column_with_valid_codes_is_an_input_and_no_split(tmp_path):
    columns = {key: cells[:52] for key, cells in visits(each=1).items()} | {"subset": np.arange(52) % 2 + 1}
    survey = tables.surveyed(tables.table(tmp_path, columns, recode={"subset": {"valid": [1, 2]}}))
    assert "subset" in [column.key for column in survey.sites[0].summary.columns]


@pytest.mark.parametrize(
    ("key", "cells"),
    [("test", "001"), ("training", "001"), ("test_valid", "001"), ("is_valid", "011"), ("set", "1234"), ("split", "1")],
)
def test_ordinary_columns_are_no_split(key, cells):
    assert not (has_split_title(key) and guessed_sides(key, cells))


def test_a_member_tells_neither_the_column_nor_its_codes(tmp_path):
    path = written(tmp_path / "a.csv", [{"text": f"t{at}", "is_test": at % 2} for at in range(40)])
    with pytest.raises(ColumnError) as caught:
        client(offered(path, {"text": "text"})).summary(Question())
    assert caught.value.public == CODED_AT_MEMBER


@pytest.mark.parametrize("form", ["seg_{0}/seg_{0}", "{0}/{0}", "{0}2019", "Skin {0} v2"])
def test_folders_with_a_common_stem_are_a_split(tmp_path, form):
    folders(tmp_path / form.format("train"))
    folders(tmp_path / form.format("test"), count=2)
    unused = form.format("pred")
    picture(tmp_path / unused / "a.png")
    survey, (data,) = surveyed("images", [tmp_path])
    assert (len(data.train), len(data.test), data.num_classes) == (45, 6, 3)
    assert f"the folder {unused.partition('/')[0]} is not used" in str(survey.notes)
    assert "merged" not in str(survey.notes)


@pytest.mark.parametrize("names", [["a_train", "a_test"], ["a_train", "a_test", "b_train", "b_test"]])
def test_such_folders_are_classes_only_if_they_are_listed(tmp_path, names):
    folders(tmp_path, names)
    with pytest.raises(ClientError, match="if the classes are right"):
        alone("images", tmp_path)
    assert alone("images", tmp_path, classes=names).num_classes == len(names)


def test_classes_may_have_such_words(tmp_path):
    assert alone("images", folders(tmp_path, ["bullet_train/a", "test_tube/b", "cat/c"])).num_classes == 3
