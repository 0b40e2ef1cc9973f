"""The requests for predictions of a fine-tuned model, and the folder that it is pulled to."""

import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from fedjob import FedjobError, UsageError
from fedjob._manifest import checks
from fedjob._manifest.reading import check_document, with_layout
from fedjob._manifest.workload import drafting_of
from fedjob._results.inputs import Inputs, picture_files
from fedjob._results.requests import example_requests, picture_requests
from fedjob_operator._api.examples import spelt_classes
from fedjob_protocol._tables.summary import Level
from fedjob_workloads._finetuning import draft
from fedjob_workloads._finetuning import export as pretrained
from tests.support.runs import manifest


def a_job(model="image-classifier", data="images", trainer=None, **fields):
    parameters = {"base": "a/b"} if data in ("images", "texts") else {}
    spec = {"model": {"name": model, "parameters": parameters, **fields}, "data": {"name": data, "path": "north"}}
    group = {"name": "north", "replicas": 1} | ({"trainer": trainer} if trainer else {})
    return with_layout(check_document(manifest("job", rounds=1, clientGroups=[group], **spec)))


def inputs(**given):
    return Inputs(**{"inputs": None, "images": (), "image_size": None, "is_inverted": False, "samples": 8, **given})


def test_a_job_whose_base_or_libraries_are_absent_cannot_run_here(tmp_path, monkeypatch):
    monkeypatch.setattr(draft, "find_spec", lambda _name: None)
    (tmp_path / "north").mkdir()
    base, extra = checks.missing_paths(a_job(parameters={"base": "./base"}), tmp_path)
    assert str(base) == f"spec.model.parameters.base: there is no folder {tmp_path / 'base'}"
    assert str(extra).endswith("install fedjob with the extra `pretrained`")
    assert checks.missing_paths(a_job(trainer="own:Trainer", parameters={"base": "./base"}), tmp_path) == []


def test_a_local_base_is_said_to_stay_behind(tmp_path):
    warnings = []
    for base in ("a/b", "./base"):
        job = a_job(parameters={"base": base})
        warnings += drafting_of(job.spec).submission_warnings(job, tmp_path)
    assert [line.partition(";")[0] for line in warnings] == [
        "the base ./base is a folder, which is not sent to the cluster"
    ]


def test_classes_that_a_private_survey_has_as_keys_are_spelt_as_in_the_manifest():
    job = a_job()
    data = job.spec.data.model_copy(update={"parameters": {"classes": ["Circle", "yes", "SQUARE"]}})
    levels = [Level(key="circle", name="circle", rows=9), Level(key="square", name="Square", rows=9)]
    site = SimpleNamespace(summary=SimpleNamespace(outcome=SimpleNamespace(levels=levels)))
    names = spelt_classes(job.model_copy(update={"spec": job.spec.model_copy(update={"data": data})}), [site])
    assert names == {"circle": "Circle", "1": "yes", "square": "Square"}


def test_a_folder_gives_its_visible_pictures_in_order(tmp_path):
    for name in ("b/2.JPG", "a/1.png", "a/._1.png", ".cache/3.png", "a/notes.txt", "__MACOSX/a/1.png"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    (tmp_path / "a/loop").symlink_to(tmp_path)
    assert [*picture_files([tmp_path])] == [tmp_path / "a/1.png", tmp_path / "b/2.JPG"]
    (tmp_path / "empty").mkdir()
    with pytest.raises(UsageError, match="empty: has no images"):
        list(picture_files([tmp_path / "empty"]))


def test_many_large_and_repeated_pictures_are_divided_among_requests():
    files = [*((f"{number}.png", b"x") for number in range(33)), ("large", b"x" * 101), ("a", b"x"), ("a", b"x")]
    forms = [each["files"] for each in picture_requests(files, 100)]
    assert [*map(len, forms)] == [32, 1, 1, 1, 1]
    assert [file for form in forms for file in form.items()] == files


def test_a_language_model_continues_one_text_at_a_time():
    job = a_job("language-model", "texts")
    requests, shown = example_requests(job, inputs(texts=("a", "b")))
    assert ([each["body"]["inputs"] for each in requests], shown) == ([["a"], ["b"]], ["a", "b"])
    requests, _ = example_requests(a_job(), inputs(samples=40))
    assert [each["body"] for each in requests] == [{"samples": 32, "start": 0}, {"samples": 8, "start": 32}]


@pytest.mark.parametrize(
    ("model", "given", "message"),
    [
        (("image-classifier", "images"), {"texts": ("a",)}, "takes images"),
        (("image-classifier", "images"), {"inputs": Path("a.png")}, "takes images"),
        (("image-classifier", "images"), {"images": (Path("absent.png"),)}, "absent.png: there is no such file"),
        (("image-classifier", "images"), {"image_size": "8x8"}, "prepares its inputs as in training"),
        (("text-classifier", "texts"), {"images": (Path("a.png"),)}, "takes texts"),
        (("text-classifier", "texts"), {"texts": ("a",), "inputs": Path("a.csv")}, "not both"),
    ],
)
def test_inputs_of_another_kind_are_refused(model, given, message):
    with pytest.raises(UsageError, match=message):
        example_requests(a_job(*model), inputs(**given))


@pytest.fixture
def pull(tmp_path, monkeypatch):
    """Pull with an export that only copies the checkpoint, and fails halfway for an empty one."""

    def export(_job, checkpoint, _digest, folder, _classes):
        (folder / "model.safetensors").write_bytes(content := checkpoint.read_bytes())
        if not content:
            raise FedjobError("the disk is full")

    def write(model, job=None, *, force=False):
        pretrained.write_pretrained(job or a_job(), model, "", {"round": 1}, tmp_path / "tuned", force=force)

    monkeypatch.setattr(pretrained, "_export", export)
    return write


def test_a_folder_is_replaced_whole_or_not_at_all(tmp_path, pull):
    with pytest.raises(FedjobError, match="the disk is full"):
        pull(b"")
    assert [*tmp_path.iterdir()] == []
    (tmp_path / "tuned").mkdir()
    pull(b"first")
    assert json.loads((tmp_path / "tuned/fedjob.json").read_bytes()) == {"round": 1, "files": ["model.safetensors"]}
    with pytest.raises(UsageError, match="has a model; use force=True"):
        pull(b"second")
    with pytest.raises(FedjobError, match="the disk is full"):
        pull(b"", force=True)
    assert (tmp_path / "tuned/model.safetensors").read_bytes() == b"first"
    pull(b"second", force=True)
    assert (tmp_path / "tuned/model.safetensors").read_bytes() == b"second"
    assert [*tmp_path.iterdir()] == [tmp_path / "tuned"]


def test_foreign_files_are_never_replaced(tmp_path, pull):
    pull(b"first")
    (tmp_path / "tuned/README.md").write_text("mine", encoding="utf-8")
    with pytest.raises(UsageError, match=r"has files that fedjob has not written: README\.md"):
        pull(b"second", force=True)
    assert (tmp_path / "tuned/README.md").read_text("utf-8") == "mine"


@pytest.mark.parametrize(
    ("job", "message"),
    [
        ({"model": "mlp", "data": "npz"}, "the model mlp is not fine-tuned"),
        ({"trainer": "own:Trainer"}, "only the trainer own:Trainer knows the base"),
        ({"exclude": ["classifier.*"]}, r"classifier\.\* stayed at the sites"),
    ],
)
def test_other_models_are_refused_with_the_reason(pull, job, message):
    with pytest.raises(UsageError, match=message):
        pull(b"model", a_job(**job))
