"""Whole jobs with a pretrained model have one digest: in processes, on a host, and after a kill."""

import json

import pytest

from tests.adapters import tiny_bases
from tests.support.packings import completed, results
from tests.support.runs import live_run, manifest, write_manifest

pytestmark = pytest.mark.slow


def pictures(folder):
    tiny_bases.write_base("resnet", folder / "base")
    tiny_bases.write_pictures(folder / "data", 120, 1)
    return {"name": "image-classifier", "parameters": {"base": "./base"}}, {"name": "images", "path": "data"}


def labelled_texts(folder):
    tiny_bases.write_base("bert", folder / "base")
    pairs = zip(*tiny_bases.texts(120), strict=True)
    lines = (json.dumps({"text": text, "colour": tiny_bases.COLOURS[label]}) + "\n" for text, label in pairs)
    (folder / "data.jsonl").write_text("".join(lines), encoding="utf-8")
    data = {"name": "texts", "path": "data.jsonl", "parameters": {"label": "colour"}}
    return {"name": "text-classifier", "parameters": {"base": "./base"}}, data


def prompts(folder):
    tiny_bases.write_base("llama", folder / "base")
    pairs = zip(*tiny_bases.texts(120), strict=True)
    lines = (json.dumps({"prompt": text, "answer": tiny_bases.COLOURS[label]}) + "\n" for text, label in pairs)
    (folder / "data.jsonl").write_text("".join(lines), encoding="utf-8")
    parameters = {"base": "./base", "lora": {}, "maxLength": 26}
    return {"name": "language-model", "parameters": parameters}, {"name": "texts", "path": "data.jsonl"}


@pytest.mark.parametrize(("write", "warnings"), [(pictures, []), (labelled_texts, []), (prompts, ["TextsTruncated"])])
def test_neither_a_host_nor_a_kill_changes_the_results(tmp_path, write, warnings):
    model, data = write(tmp_path)
    spec = {
        "rounds": 5,
        "model": model,
        "data": data | {"partition": {"scheme": "IID"}},
        "training": {"epochs": 2, "batchSize": 8, "learningRate": 0.01, "optimizer": {"name": "Adam"}},
        "clientGroups": [{"name": "clients", "replicas": 2, "device": "CPU"}],
        "evaluation": {"modes": ["Evaluator", "Clients"]},
    }
    file = write_manifest(tmp_path, manifest("job", **spec))
    hosted = completed(file, "hosted", "--set", "spec.clientGroups[0].clientsPerPod=2")
    with live_run(file, tmp_path / "killed") as run:
        run.wait_until(lambda: run.folder.committed() >= 1, "round 1", 240)
        run.programs()["client-1"].kill()
        assert run.folder.committed() < spec["rounds"]
        assert run.finish(240) == 0, run.output
    assert run.folder.digests() == hosted.digests()
    losses = [each["metrics"]["loss"] for each in results(hosted)[1:]]
    assert losses == [each["metrics"]["loss"] for each in results(run.folder)[1:]]
    assert losses[-1] < 0.9 * losses[0]
    assert "the trainer keeps" not in hosted.log("client-0")
    assert [each.reason for each in hosted.status().warnings or ()] == warnings
