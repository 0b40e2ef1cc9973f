import pickle
import unicodedata
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from fedjob_client._checks.shares import survey as count_shares
from fedjob_client._datasets.offer import Offer, OfferedData
from fedjob_client._lifecycle.data_files import DataFiles
from fedjob_client.errors import ClientError, DataError, RefusedError, SettingsError, public_message
from fedjob_client.trainer import EvalConfig
from fedjob_protocol._messages.client_api import SurveyRequest
from fedjob_protocol.config import DataConfig, ModelConfig, PartitionConfig, Role
from fedjob_workloads._tables.checks.local_survey import survey_here
from fedjob_workloads._tables.media import picture_listing
from fedjob_workloads._tables.site.example_table import ExampleTable
from tests.support.example_sites import COLOURS, alone, client, folders, picture, surveyed
from tests.unit.client.differential.jobs import privacy

PATIENT = r"/(p\d+)_"


def colours(split):
    return {(int(label), item.getpixel((0, 0))) for item, label in zip(split.x, split.y, strict=True)}


def names(split):
    return {(item.getpixel((0, 0)), item.width) for item in split.x}


def patients(split):
    return {(item.width - 1) // 3 for item in split.x}


def table_of(root, path, line=lambda file: f"{file.parent.name}/{file.name},{file.parent.name}", head="file,label"):
    path.write_text("\n".join([head, *map(line, sorted(root.glob("*/*.png")))]), encoding="utf-8")
    return path


def test_a_site_without_a_class_has_the_numbers_of_all_and_is_named(tmp_path):
    sites = [folders(tmp_path / "north"), folders(tmp_path / "south", ["green", "red"])]
    survey, (north, south) = surveyed("images", sites)
    assert colours(north.train) == set(enumerate(COLOURS.values()))
    assert colours(south.train) == {(1, COLOURS["green"]), (2, COLOURS["red"])}
    assert (south.num_classes, len(south.train), len(south.test), south.train.y.dtype) == (3, 24, 6, "int64")
    assert [line.partition(";")[0] for line in survey.warnings] == ["south: few or no images have the class blue"]
    assert names(south.train).isdisjoint(names(south.test))
    assert pickle.loads(pickle.dumps(south.train.x))[0].size == south.train.x[0].size


def test_a_rare_class_fails_the_survey_unless_it_is_listed(tmp_path):
    picture(folders(tmp_path) / "zebra" / "one.png")
    (error,) = surveyed("images", [tmp_path])[0].errors
    assert "too rare to be named" in error
    assert "zebra" not in error
    survey, (data,) = surveyed("images", [tmp_path], classes=["zebra", *COLOURS], heldOut=0)
    assert (0, (9, 9, 9)) in colours(data.train)
    assert "few or no images have the class zebra" in survey.warnings[0]
    with pytest.raises(DataError, match=r"the folder 'zebra' is not in data.parameters.classes"):
        alone("images", tmp_path, classes=[*COLOURS])


def test_folders_as_people_have_them(tmp_path, caplog):
    root = folders(tmp_path / "north")
    for name in ("red/A.PNG", "red/deep/er/b.JPG", "red/bare", "red/.c.png", "__MACOSX/red/c.png", ".git/a/c.png"):
        picture(root / name, COLOURS["red"])
    picture(root / "loose.png")
    (root / "empty").mkdir()
    (root / "red/loop").symlink_to(root)
    (root / "red/up").symlink_to(tmp_path)
    (root / "red/meier-link.png").symlink_to("meier-link.png")
    (root / "red/meier-cut.png").write_bytes((root / "red/A.PNG").read_bytes()[:45])
    for name in ("red/Thumbs.db", "red/notes.txt", "red/meier.heic", "LICENSE"):
        (root / name).write_text("x")
    survey, (data,) = surveyed("images", [root], heldOut=0)
    assert (len(data.train), data.num_classes) == (48, 3)
    assert survey.warnings == ("north: 3 files cannot be read as images, and are left out; the site's log names which",)
    assert "north: fewer than 5 images without a label are left out" in survey.notes
    assert "meier" not in survey.model_dump_json()
    assert all(name in caplog.text for name in ("meier-cut.png", "meier-link.png", "meier.heic"))


def test_names_are_united_across_case_and_unicode_forms_and_none_is_a_gap(tmp_path):
    north = folders(tmp_path / "north", ["Ödem", "NA", "train"])
    south = folders(tmp_path / "south", [unicodedata.normalize("NFD", "ödem"), "NA", "train"])
    survey, sets = surveyed("images", [north, south])
    assert [(data.num_classes, len(data.train)) for data in sets] == [(3, 36), (3, 36)]
    assert not survey.warnings
    assert survey.notes == ("these names count as one class: 'Ödem', 'ödem'",)


def test_recode_renames_a_folder(tmp_path):
    sites = [folders(tmp_path / "north", ["cat", "dog"]), folders(tmp_path / "south", ["Katze", "dog"])]
    assert "one class under two names" in surveyed("images", sites)[0].errors[0]
    survey, (_, south) = surveyed("images", sites, recode={"label": {"values": {"Katze": "cat"}}})
    assert (survey.warnings, south.num_classes) == ((), 2)


@pytest.mark.parametrize(
    ("files", "parameters", "message"),
    [
        (["1/meier.png", "01/meier.png"], {}, "two folders whose names mean the same class"),
        (["meier.png"], {}, "has no folders with images"),
        (["all/a/meier.png", "all/b/meier.png"], {}, "has only one folder"),
        (["a/meier.png", "b/meier.png"], {"maxPixels": 11}, "an image has 12 pixels, the limit is 11"),
        (["a/meier.png", "b/meier.png"], {"groupPattern": r"\d+"}, "finds no patient"),
        (["a/meier.png", "b/meier.png"], {"groupPattern": "("}, "is no regular expression"),
        (["a/meier.png", "b/meier.png"], {"groupPattern": "m.*r"}, "all examples have the same patient"),
        (["a/meier.png", "b/meier.png"], {"group": "patient"}, "a folder has no column"),
        (["train/a/meier.png", "test/a/meier.png"], {"groupPattern": "m.*r"}, "both training and held-out"),
    ],
)
def test_a_refusal_names_no_file(tmp_path, files, parameters, message):
    for name in files:
        picture(tmp_path / name)
    with pytest.raises(ClientError, match=message) as raised:
        alone("images", tmp_path, **parameters)
    assert "meier" not in f"{raised.value} {public_message(raised.value)}"


def test_train_beside_test_says_what_is_held_out(tmp_path):
    folders(tmp_path / "Train")
    folders(tmp_path / "test", ["red"], 5)
    data = alone("images", tmp_path, heldOut=0)
    assert (len(data.train), len(data.test), colours(data.test)) == (45, 5, {(2, COLOURS["red"])})
    folders(tmp_path / "val", ["green"], 6)
    assert colours(alone("images", tmp_path).test) == {(1, COLOURS["green"])}


def test_an_evaluator_holds_all_of_its_own_folder_out(tmp_path):
    north = client(DataConfig(name="images", path=str(folders(tmp_path / "north"))))
    own = str(folders(tmp_path / "own", ["red"]))
    evaluator = client(DataConfig(name="images", path=own, parameters={"testPath": own}), role=Role.EVALUATOR)
    evaluator.prepare(survey_here({"north": north})[1])
    assert evaluator.dataset.test.y.tolist() == [2] * 15


def test_the_held_out_share_survives_a_move_and_further_pictures(tmp_path):
    before = names(alone("images", folders(tmp_path / "a", count=30)).test)
    assert names(alone("images", (tmp_path / "a").rename(tmp_path / "b")).test) == before
    picture(tmp_path / "b/blue/a-first.png")
    assert len(before) == 18
    assert len(before - names(alone("images", tmp_path / "b").test)) <= 1


@pytest.mark.parametrize("scheme", ["IID", "Dirichlet", "QuantitySkew"])
def test_a_patient_stays_on_one_side_and_with_one_client(tmp_path, scheme):
    folders(tmp_path, count=45)
    configs = [
        DataConfig(
            name="images",
            path=str(tmp_path),
            parameters={"groupPattern": PATIENT},
            partition=PartitionConfig(scheme=scheme, index=index, count=3, seed=1),
        )
        for index in range(3)
    ]
    sites = {str(index): client(config) for index, config in enumerate(configs)}
    survey_here(sites)
    splits = [split for site in sites.values() for split in (site.dataset.train, site.dataset.test)]
    assert sorted(patient for split in splits for patient in patients(split)) == list(range(15))
    assert sum(map(len, splits)) == 135
    clients = [{"index": at, "name": f"c{at}", "data": config} for at, config in enumerate(configs)]
    shares = count_shares(SurveyRequest(seed=0, clients=clients)).clients
    assert [share.examples for share in shares] == [len(split) for split in splits[::2]]


@pytest.mark.parametrize(
    "line",
    [
        lambda file: f"pictures/{file.parent.name}/{file.name},{file.parent.name}",
        lambda file: f"{file},{file.parent.name}",
        lambda file: f"{file.parent.name}\\{file.name.upper()},{file.parent.name}",
        lambda file: f"{file.parent.name}/{file.stem},{file.parent.name}",
    ],
)
def test_a_table_of_files_joins_a_site_with_folders(tmp_path, line):
    root = folders(tmp_path / "pictures")
    table = table_of(root, tmp_path / "south.csv", line, "Image,Finding")
    (root / "red/p0_0.png").unlink()
    survey, (_, south) = surveyed("images", [root, table])
    assert colours(south.train) == set(enumerate(COLOURS.values()))
    assert len(south.train) + len(south.test) == 44
    assert [line.partition(",")[0] for line in survey.warnings] == ["south: 1 file cannot be read as an image"]


def test_a_column_of_patients_keeps_them_together_or_is_refused(tmp_path):
    def line(file):
        return f"{file.name.partition('_')[0]},{file.parent.name}/{file.name},{file.parent.name}"

    table = table_of(folders(tmp_path), tmp_path / "north.csv", line, "patient_id,scan,label")
    assert "name it in data.parameters.group" in surveyed("images", [table])[0].errors[0]
    survey, (data,) = surveyed("images", [table], group="patient_id")
    assert (survey.warnings, len(data.test)) == ((), 9)
    assert patients(data.train).isdisjoint(patients(data.test))


def test_a_picture_that_goes_during_the_job_is_an_error_without_its_name(tmp_path):
    data = alone("images", folders(tmp_path), heldOut=0)
    (tmp_path / "blue/p0_0.png").unlink()
    with pytest.raises(DataError, match=r"^data: an image that was readable is missing") as raised:
        list(data.train.x)
    assert "p0" not in str(raised.value)


def test_a_member_refuses_a_pattern_of_the_job_and_a_small_class(tmp_path):
    def offered(chosen, **parameters):
        terms = {"own": set(), "columns": set(), "label_place": None, "min_cell": 5}
        return OfferedData(
            name="images", path=str(tmp_path), parameters=parameters, offer=Offer(chosen=chosen, **terms)
        )

    picture(folders(tmp_path) / "zebra/one.png")
    with pytest.raises(RefusedError, match="only the site's policy may set groupPattern"):
        ExampleTable(offered({"groupPattern"}, groupPattern=PATIENT))
    with pytest.raises(RefusedError, match=r"statistics.allowSmallGroups") as raised:
        client(offered(set()))
    assert "zebra" not in str(raised.value)


def test_a_trial_with_few_examples_has_all_classes(tmp_path):
    site = client(DataConfig(name="images", path=str(folders(tmp_path)), max_train_samples=2))
    site.begin_trial()
    assert survey_here({"north": site})[1].classes == tuple(COLOURS)
    assert len(site.dataset.train) == 2


def test_a_changed_picture_of_a_table_changes_the_fingerprint_of_the_data(tmp_path):
    table = table_of(folders(tmp_path), tmp_path / "north.csv")
    files = [*map(Path, client(DataConfig(name="images", path=str(table))).site.files)]
    before = DataFiles(files).digest
    picture(tmp_path / "red/p0_0.png")
    assert DataFiles(files).digest != before


def test_the_survey_tells_of_12_bits_and_of_a_class_that_cannot_be_read(tmp_path):
    Image.fromarray(np.arange(4096, dtype=np.uint16).reshape(64, 64)).save(folders(tmp_path) / "red/dark.png")
    picture(tmp_path / "zebra/a.png").write_bytes(b"")
    survey = surveyed("images", [tmp_path])[0]
    (lost,) = survey.notes
    assert "keep fewer than 32 grey levels" in survey.warnings[0]
    assert "a class has no example that can be read" in lost


def test_differential_privacy_needs_classes_and_refuses_patients_and_metrics_of_training(tmp_path):
    def private(**parameters):
        return client(DataConfig(name="images", path=str(tmp_path), parameters=parameters), privacy=privacy())

    (folders(tmp_path) / "red/cut.png").write_bytes(b"")
    with pytest.raises(DataError, match=r"data.parameters.classes is missing"):
        private()
    with pytest.raises(SettingsError, match="protects single examples"):
        private(classes=[*COLOURS], groupPattern=PATIENT)
    site = private(classes=[*COLOURS], heldOut=0)
    told = survey_here({"north": site})[0].sites[0].summary
    assert (told.rows, told.unreadable, {level.rows for level in told.label.levels}) == (45, None, {1})
    with pytest.raises(RefusedError, match="metrics of the training examples have no noise"):
        site.evaluate(site.init(0), EvalConfig(round=1))


def test_a_model_for_arrays_is_refused(tmp_path):
    with pytest.raises(SettingsError, match="model mlp: cannot read the data set images; use image-classifier"):
        client(DataConfig(name="images", path=str(folders(tmp_path))), trainer=None, model=ModelConfig(name="mlp"))


def divided_sites(root, **parameters):
    parts = (PartitionConfig(scheme="IID", index=index, count=3, seed=1) for index in range(3))
    configs = (DataConfig(name="images", path=str(root), parameters=parameters, partition=part) for part in parts)
    return {str(index): client(config) for index, config in enumerate(configs)}


@pytest.mark.parametrize("has_test_path", [False, True])
def test_the_clients_of_a_partition_decode_each_picture_once_and_count_the_unreadable(
    tmp_path, monkeypatch, has_test_path
):
    root, opened, check = folders(tmp_path / "all", count=40), [], picture_listing._measure_conversion
    parameters = {"testPath": str(folders(tmp_path / "held"))} if has_test_path else {}
    files = sorted(tmp_path.rglob("*.png"))
    for file in files[::4]:
        file.write_bytes(file.read_bytes()[:45])
    monkeypatch.setattr(
        picture_listing, "_measure_conversion", lambda path, *rest: opened.append(path) or check(path, *rest)
    )
    sites = divided_sites(root, **parameters)
    survey, _ = survey_here(sites)
    assert sorted(opened) == files
    assert sum(site.summary.unreadable or 0 for site in survey.sites) == len(files[::4])
    read = [item for site in sites.values() for item in (*site.dataset.train.x, *site.dataset.test.x)]
    assert len(read) == len(files) - len(files[::4])
    # An evaluator has no partition, and must not score the model on pictures that a client trains on.
    held_out = set().union(*(names(site.dataset.test) for site in sites.values()))
    assert names(alone("images", root, **parameters).test) == held_out


def test_a_partition_without_a_readable_picture_is_refused(tmp_path):
    for file in folders(tmp_path).rglob("*.png"):
        file.write_bytes(b"DICM")
    with pytest.raises(DataError, match="no image that can be read"):
        divided_sites(tmp_path)


@pytest.mark.parametrize(("share", "warns"), [(0.07, True), (0.2, False)])
def test_a_site_that_holds_out_too_few_for_metrics_is_named_before_round_1(tmp_path, share, warns):
    survey, (data,) = surveyed("images", [folders(tmp_path / "north")], heldOut=share)
    assert (0 < len(data.test) < 5) == warns
    assert any("north: too few images are held out" in line for line in survey.warnings) == warns
