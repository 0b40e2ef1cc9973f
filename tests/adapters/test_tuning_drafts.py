"""The Python API drafts jobs that fine-tune a base, from local files and from a federation's catalogue."""

from types import SimpleNamespace

import pytest

import fedjob
from fedjob._api import federation
from fedjob_protocol._federation.catalogue import SiteOffer
from tests.adapters import tiny_bases
from tests.adapters.test_pretrained_jobs import labelled_texts
from tests.support.example_sites import jsonl

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HF_HUB_OFFLINE", "1")


def test_from_images_gives_each_folder_a_site_and_pins_the_base(tmp_path):
    tiny_bases.write_base("resnet", tmp_path / "base")
    for seed, site in enumerate(["north", "south"]):
        tiny_bases.write_pictures(tmp_path / site, 90, seed)
    job = fedjob.Job.from_images(["north", "south"], base="./base", name="colours")
    assert (job.name, job.spec.model.name, job.spec.data.name) == ("colours", "image-classifier", "images")
    assert [(group.name, group.data.path) for group in job.spec.client_groups] == [("north",) * 2, ("south",) * 2]
    assert job.spec.model.parameters["digest"].startswith("sha256:")
    assert any("pinned to the digest of its files" in note for note in job.notes)


def test_from_texts_divides_one_file_and_takes_its_label(tmp_path):
    labelled_texts(tmp_path)
    spec = fedjob.Job.from_texts("data.jsonl", base="./base", label="colour", lora=True, clients=3).spec
    assert (spec.model.name, spec.data.name, spec.data.parameters["label"]) == ("text-classifier", "texts", "colour")
    assert ([group.replicas for group in spec.client_groups], spec.data.partition is not None) == ([3], True)
    assert {"lora", "digest"} <= spec.model.parameters.keys()


def test_a_federation_drafts_a_job_for_the_base_that_its_sites_list(tmp_path, monkeypatch):
    tiny_bases.write_base("vit", tmp_path / "copy")
    terms = {"bases": ["lab/tiny"], "trainers": ["builtin:image-classifier"], "algorithms": ["FedAvg"]}
    classes = {"north": ["cat", "dog"], "south": ["dog", "owl"]}
    offers = {at: SiteOffer(data={"scans": {"format": "images", "classes": classes[at]}}, **terms) for at in classes}
    monkeypatch.setattr(federation, "running_hub", lambda *_: SimpleNamespace(offers=lambda: offers))
    with pytest.warns(fedjob.FedjobWarning, match="no other site has the class"):
        spec = fedjob.Federation("heart").job(base="lab/tiny=copy").spec
    assert (spec.model.name, spec.model.parameters["base"]) == ("image-classifier", "lab/tiny")
    assert spec.model.parameters["digest"].startswith("sha256:")
    assert (spec.data.name, spec.data.parameters["classes"]) == ("scans", ["cat", "dog", "owl"])
    assert spec.client_groups[0].external.federation == "heart"


def test_a_draft_names_the_patient_and_refuses_a_split_that_parts_one(tmp_path):
    labelled_texts(tmp_path)

    def draft(trained):
        sides = enumerate(["train"] * trained + ["test"] * 30)
        rows = [{"text": f"t{at}", "ill": at % 2, "patient_id": at // 3, "split": side} for at, side in sides]
        return fedjob.Job.from_texts(jsonl(tmp_path / "notes.jsonl", rows), base="./base", label="ill", clients=2)

    assert draft(60).spec.data.parameters["group"] == "patient_id"
    with pytest.raises(fedjob.FedjobError, match="on both sides"):
        draft(61)
