"""Every column, key and folder of pictures and texts is used, or else the survey tells of it."""

import json
import logging
from collections import defaultdict

import pytest

from fedjob_client._datasets.examples import PromptAnswer
from fedjob_client.errors import ClientError, ColumnError
from fedjob_protocol._tables.summary import Question
from fedjob_protocol.config import DataConfig
from fedjob_workloads._tables.media.label_warnings import class_doubts
from fedjob_workloads._tables.media.picture_folders import list_folder
from fedjob_workloads._tables.site.example_prediction import as_entry, texts_of
from fedjob_workloads._tables.survey.flags import flagged, pooled_columns, site_flags
from tests.support.example_sites import alone, client, folders, jsonl, picture, refusal, surveyed
from tests.unit.client.datasets.test_images import table_of
from tests.unit.client.datasets.test_texts import CHAT, offered, written

SIDES = ["train"] * 20 + ["Val"] * 6 + ["test"] * 7
ROWS = [{"text": f"{side} {at}", "stage": side, "ward": f"w{at % 3}"} for at, side in enumerate(SIDES)]
TASK = {"instruction": "Shorten.", "input": "A letter", "output": "Short"}
FORMATS = pytest.mark.parametrize("suffix", [".jsonl", ".csv", ".parquet"])


def sides(split):
    return [text.split()[0] for text in split.x]


@FORMATS
def test_a_split_is_obeyed_once_it_is_named(tmp_path, suffix):
    path = written(tmp_path / f"a{suffix}", ROWS)
    survey = surveyed("texts", [path])[0]
    assert "column 'stage' seems to mark" in survey.errors[0]
    assert "a: columns that are not used: 'ward' (data.parameters.ignore)" in survey.notes
    assert not surveyed("texts", [path], ignore=["stage"])[0].errors
    survey, (data,) = surveyed("texts", [path], split="stage", heldOut=0)
    assert (sides(data.train), sides(data.test), survey.warnings) == (SIDES[:20], ["Val"] * 6, ())
    assert any("test rows are left out" in note for note in survey.notes)


def test_a_split_may_be_recoded_and_ignored(tmp_path):
    path = jsonl(tmp_path / "a.jsonl", [row | {"stage": int(row["stage"] == "test")} for row in ROWS])
    data = alone(
        "texts", path, split="stage", ignore=["stage"], recode={"stage": {"values": {"0": "train", "1": "test"}}}
    )
    assert sides(data.test) == ["test"] * 7


def test_a_file_of_held_out_examples_needs_no_split(tmp_path):
    other = jsonl(tmp_path / "b.jsonl", [{"text": "other"}] * 9)
    data = alone("texts", jsonl(tmp_path / "a.jsonl", ROWS), split="stage", testPath=str(other))
    assert (sides(data.train), sides(data.test)) == (SIDES[:20], ["other"] * 9)
    assert len(alone("texts", other, split="stage", testPath=str(other)).test) == 9
    root = folders(tmp_path / "pictures")
    assert len(alone("images", root, split="stage", testPath=str(root)).test) == 45
    with pytest.raises(ClientError, match="a folder has no column"):
        alone("images", root, split="stage")


@pytest.mark.parametrize(
    ("rows", "parameters", "message"),
    [
        (ROWS, {"group": "ward"}, "a patient on both sides"),
        (ROWS, {"label": "stage"}, "another role"),
        (ROWS[:20], {}, "no usable example is held out"),
        ([*ROWS, {"text": "a"}], {}, "line 34 has a missing value"),
        ([{"text": "a"}], {}, "no column 'stage' for the split"),
    ],
)
def test_a_split_that_cannot_be_obeyed_is_refused(tmp_path, rows, parameters, message):
    with pytest.raises(ClientError, match=message):
        alone("texts", jsonl(tmp_path / "a.jsonl", rows), split="stage", **parameters)


def test_a_table_of_pictures_has_a_split_and_one_label_for_each(tmp_path):
    def line(file):
        return f"{file},{file.parent.name},{'test' if file.name.startswith('p0') else 'train'}"

    table = table_of(folders(tmp_path), tmp_path / "a.csv", line, "file,finding,set")
    assert sorted(item.width for item in alone("images", table, split="set").test.x) == sorted([1, 2, 3] * 3)
    table.write_text(f"{table.read_text()}\n{tmp_path}/red/p0_0.png,blue,test")
    assert "with different labels" in surveyed("images", [table], split="set")[0].warnings[0]


def test_the_input_of_a_named_instruction_is_in_training_and_prediction(tmp_path):
    path = jsonl(tmp_path / "a.jsonl", [TASK] * 25)
    for ignored, prompt in (([], "Shorten.\n\nA letter"), (["input"], "Shorten.")):
        parameters = {"prompt": "instruction", "answer": "output", "ignore": ignored}
        assert alone("texts", path, **parameters).train.x[0] == PromptAnswer(prompt, "Short")
        assert texts_of([TASK], parameters)[0].prompt == prompt


@FORMATS
@pytest.mark.parametrize(
    ("row", "key"),
    [
        (TASK | {"history": [["a", "b"]], "system": ""}, "history"),
        ({"prompt": "a", "completion": "b", "label": False}, "label"),
        ({"prompt": "a", "completion": "b", "context": "c"}, "context"),
        ({"messages": [CHAT[0], CHAT[1] | {"weight": 0}]}, "weight"),
    ],
)
def test_a_part_of_an_example_that_is_not_used_is_refused_unless_ignored(tmp_path, suffix, row, key):
    path = written(tmp_path / f"a{suffix}", [row] * 25)
    assert f"not used: '{key}';" in refusal("texts", path)
    if key in row:
        assert not surveyed("texts", [path], ignore=[key])[0].errors


@FORMATS
def test_tools_and_their_calls_reach_trainer_and_prediction(tmp_path, suffix):
    call = {"type": "function", "function": {"name": "lab", "arguments": json.dumps({"test": "crp"})}}
    row = {
        "messages": [CHAT[0], {"role": "assistant", "content": None, "tool_calls": [call]}],
        "tools": [{"name": "lab"}],
    }
    survey, (data,) = surveyed("texts", [written(tmp_path / f"a{suffix}", [row] * 25)])
    chat = data.train.x[0]
    assert chat[0]["tools"] == [{"type": "function", "function": {"name": "lab"}}]
    assert chat[1]["tool_calls"][0]["function"] == {"name": "lab", "arguments": {"test": "crp"}}
    assert texts_of([as_entry(chat)], {}) == [chat]
    assert not survey.warnings


def test_a_member_neither_uses_nor_names_a_column_that_its_policy_lacks(tmp_path, caplog):
    caplog.set_level(logging.INFO)
    path = jsonl(tmp_path / "a.jsonl", [TASK | {"stage": side, "hiv": 1} for side in SIDES])
    with pytest.raises(ColumnError) as caught:
        client(offered(path, {"prompt": "instruction", "answer": "output"})).summary(Question())
    for name in ("stage", "hiv", "input"):
        assert name not in caught.value.public
        assert repr(name) in caplog.text


@pytest.mark.parametrize(("parameters", "errors"), [({}, 1), ({"split": "stage"}, 0)])
def test_an_unused_split_fails_a_job_with_secure_aggregation(tmp_path, parameters, errors):
    path = jsonl(tmp_path / "a.jsonl", ROWS)
    summary = client(DataConfig(name="texts", path=str(path), parameters=parameters)).summary(Question())
    flags = site_flags(summary, pooled_columns(summary))[0]
    assert len(flagged(summary, pooled_columns(summary), defaultdict(int, flags), 3).errors) == errors


def test_folders_of_a_split_may_have_longer_names_and_others_stay_unnamed(tmp_path, caplog):
    caplog.set_level(logging.INFO)
    folders(tmp_path / "Train Data")
    folders(tmp_path / "validation-set", count=2)
    picture(tmp_path / "meier/a.png")
    survey, (data,) = surveyed("images", [tmp_path])
    assert (len(data.train), len(data.test), data.num_classes) == (45, 6, 3)
    assert any("further folders or files are left out" in note for note in survey.notes)
    assert "meier" not in survey.model_dump_json()
    assert "meier" in caplog.text


def test_folders_that_seem_to_be_no_classes(tmp_path):
    with pytest.raises(ClientError, match="without classes in them"):
        alone("images", folders(tmp_path / "flat", ["train", "test"]))
    folds = folders(tmp_path / "folds", ["f1/a", "f1/b", "f2/a", "f2/b"])
    assert "which may be the classes" in refusal("images", folds)
    assert not surveyed("images", [folds], classes=["f1", "f2"])[0].warnings
    inverted = folders(tmp_path / "inverted", ["a/train", "a/test", "b/train", "b/test"])
    assert "may train on test images" in refusal("images", inverted, classes=["a", "b"])
    assert not surveyed("images", [folders(tmp_path / "patients", ["a/p1", "a/p2", "b/p3", "b/p4"])])[0].warnings


@pytest.mark.parametrize(
    ("paths", "warns"),
    [
        (["images/{}.png", "masks/{}.png"], True),
        (["train/imagesTr/a{}.png", "train/labelsTr/b{}.png"], True),
        (["JPEGImages/{}.jpg", "SegmentationClass/{}.png"], True),
        (["CXR_png/lung_{}.png", "train_masks/lung_{}_mask.png"], True),
        (["cats/{}.png", "dogs/{}.png"], False),
        (["cat_images/{}.png", "dog_images/{}.png"], False),
        (["with_mask/{}.png", "without_mask/{}.png"], False),
        (["mask/{}.png", "unmasked/{}.png"], False),
        (["mask/{}.png", "glove/{}.png", "gown/{}.png"], False),
    ],
)
def test_folders_that_look_like_images_and_their_masks(tmp_path, paths, warns):
    for file in [tmp_path / path.format(number) for path in paths for number in range(3)]:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.touch()
    warnings = list_folder(tmp_path, only_held_out=False, classes=frozenset()).class_doubts
    assert ["segmentation needs a script" in warning for warning in warnings] == [True] * warns


def test_images_and_masks_are_classes_only_if_listed(tmp_path):
    assert "segmentation needs a script" in refusal("images", folders(tmp_path, ["images", "masks"]))
    assert alone("images", tmp_path, classes=["images", "masks"]).num_classes == 2


def test_no_row_decides_on_a_refusal_under_differential_privacy(tmp_path):
    path = jsonl(tmp_path / "a.jsonl", [{"text": f"t{at}", "is_test": at % 2} for at in range(40)])
    noise = {"unit": "Client", "noiseMultiplier": 1, "clipNorm": 1, "maxEpsilon": 8}
    site = client(DataConfig(name="texts", path=str(path)), privacy={"differential": noise}).site
    assert len(site.train.numbers) + len(site.test.numbers) == 40


def test_each_name_for_the_assistant_is_learned_and_an_unknown_role_is_refused(tmp_path):
    def chats(role):
        turns = [{"role": "user", "content": "Is it urgent?"}, {"role": role, "content": "No."}]
        return jsonl(tmp_path / "a.jsonl", [{"messages": turns}] * 25)

    for role in ("Model", "bot", "AI"):
        assert alone("texts", chats(role), heldOut=0).train.x[0][1]["role"] == "assistant"
    with pytest.raises(ColumnError, match=r"line 1 .* unknown role.*'dr. ito'") as caught:
        alone("texts", chats("Dr. Ito"))
    assert "ito" not in caught.value.public


@pytest.mark.parametrize(
    ("classes", "warns"),
    [
        (["cyst|scar", "scar|stone"], True),
        (["cyst", "old scar", "cyst, old scar"], True),
        (["3", "7", "3 7"], True),
        (["['cyst']", "['cyst', 'scar']"], True),
        (["train", "test"], True),
        (["carcinoma", "carcinoma, ductal", "carcinoma, lobular"], False),
        (["3+4", "4+3", "3+3"], False),
        (["her2", "her2+", "sci/tech", "not spam", "spam", "train"], False),
    ],
)
def test_labels_that_seem_to_be_no_single_classes(classes, warns):
    assert any(class_doubts(classes)) == warns


@FORMATS
def test_codes_that_are_equal_as_numbers_are_refused_unless_declared(tmp_path, suffix):
    rows = [{"text": f"t{at}", "code": code} for at, code in enumerate(["042.1", "42.1", "7"] * 12)]
    file = written(tmp_path / f"a{suffix}", rows)
    with pytest.raises(ColumnError, match="equal as numbers"):
        surveyed("texts", [file], label="code")
    assert alone("texts", file, label="code", recode={"code": {"verbatim": True}}).num_classes == 3
