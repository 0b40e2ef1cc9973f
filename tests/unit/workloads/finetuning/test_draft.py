"""``fedjob init --images`` and ``--texts``: wrong usage, and drafts for a federation."""

from importlib.util import find_spec
from types import SimpleNamespace

import pytest

from fedjob import Job, UsageError
from fedjob_protocol._federation.catalogue import SiteOffer
from fedjob_workloads._finetuning.drafting import catalogue
from tests.integration.steering import invoke


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "north").mkdir()
    (tmp_path / "south").mkdir()
    (tmp_path / "a.jsonl").write_text('{"text": "a"}\n', encoding="utf-8")
    return tmp_path


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--images north --texts a.jsonl --base a/b", "--images cannot be combined with --texts"),
        ("--images north --table a.jsonl --base a/b", "--table is not for images and texts"),
        ("--images north --recode a:1=b --base a/b", "spec.data.parameters.recode.COLUMN"),
        ("--images north --model mlp --base a/b", "--model is not for images and texts"),
        ("--texts a.jsonl --time-grid 0 --base a/b", "--time-grid is not for images and texts"),
        ("--table a.jsonl --label y --text note", "--text is for fine-tuning"),
        ("--federation heart --images north --base a/b", "--images is not for fine-tuning in a federation"),
        ("--federation heart --lora", "name the model to fine-tune with --base"),
        ("--lora", "--lora is for fine-tuning"),
        ("--images north --text note --base a/b", "--text names a column of --texts"),
        ("--images north", "as in --base timm/"),
        ("--images north --base=", "name a pretrained model"),
        ("other.yaml --images north south --base a/b", "put --images before each path"),
        ("--texts a.jsonl a.jsonl --base a/b", "if it has texts, put --texts before it"),
        ("--images north --images ./north/ --base a/b", "its examples would count twice"),
        ("--images s3://b/north/ --images s3://b/north --base a/b", "its examples would count twice"),
        ("--images north --images south --clients 2 --base a/b", "divides the examples of one path, but there are 2"),
        ("--images north --flower south --base a/b", "--flower cannot be combined"),
    ],
)
def test_contradictory_options_are_refused(folder, arguments, message):
    done = invoke("init", *arguments.split(), cwd=folder)
    assert (done.exit_code, message in done.stderr) == (2, True), done.stderr
    assert [*folder.glob("*.yaml")] == []


def test_a_federation_gets_a_job_for_the_examples_that_its_sites_offer(folder, monkeypatch):
    def pinned_spec(model, base, _folder, *, lora):
        parameters = {"base": base, "revision": "c" * 40, "digest": "sha256:" + "d" * 64} | (
            {"lora": {}} if lora else {}
        )
        return {"rounds": 2, "model": {"name": model, "parameters": parameters}}, []

    data = {"scans": {"format": "images", "classes": ["cat", "dog"]}}
    offer = SiteOffer(data=data, bases=["a/b"], trainers=["builtin:image-classifier"], algorithms=["FedAvg"])
    hub = SimpleNamespace(offers=lambda: {"north": offer, "south": offer})
    monkeypatch.setattr(catalogue, "pinned_spec", pinned_spec)
    monkeypatch.setattr("fedjob._cli.init_federation.running_hub", lambda *_: hub)
    done = invoke("init", "pets.yaml", "--federation", "heart", "--base", "a/b", "--lora", cwd=folder)
    assert done.exit_code == 0, done.output
    job = Job.from_yaml(folder / "pets.yaml")
    assert (job.name, job.spec.model.name, job.spec.data.name) == ("pets", "image-classifier", "scans")
    assert "lora" in job.spec.model.parameters


@pytest.mark.slow
@pytest.mark.skipif(find_spec("timm") is not None, reason="the extra is installed")
def test_a_missing_extra_is_named(folder):
    done = invoke("init", "--images", "north", "--base", "./south", cwd=folder)
    assert (done.exit_code, "extra `pretrained`" in done.stderr) == (2, True), done.stderr


@pytest.mark.parametrize(
    ("images", "more", "message"),
    [
        ({"north": "north"}, {}, "images is a list of paths"),
        ([], {}, "name the images of each site"),
        ("absent", {}, "there is no file or folder absent"),
        ("north", {"rounds": 3}, r"rounds is a field of the job, not of its images; add .replace\(rounds=…\)"),
    ],
)
def test_wrong_arguments_are_refused_in_python(folder, monkeypatch, images, more, message):
    monkeypatch.chdir(folder)
    with pytest.raises(UsageError, match=message):
        Job.from_images(images, base="./south", **more)
