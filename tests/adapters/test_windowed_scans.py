"""Scans with 16 bits and a given split, from `fedjob init` to the exported folder."""

import json
from pathlib import Path

import numpy as np
import pytest
import transformers
from PIL import Image

from fedjob_client.data.picture_files import read_picture
from tests.adapters import tiny_bases
from tests.integration import steering

pytestmark = pytest.mark.slow


def invoke(*arguments):
    return steering.invoke(*arguments, cwd=Path.cwd())


def write_scans():
    """Write a site with folders, and one with a table that holds half of the same scans out."""
    generator = np.random.default_rng(0)
    lines = ["file,label,usage"]
    for number in range(40):
        path = Path("north", "ab"[number % 2], f"{number}.png")
        path.parent.mkdir(parents=True, exist_ok=True)
        Image.fromarray(generator.integers(1000, 1100 + 300 * (number % 2), (32, 32), np.uint16)).save(path)
        lines.append(f"{path},{path.parent.name},{'train' if number < 20 else 'test'}")
    Path("south.csv").write_text("\n".join(lines), encoding="utf-8")


def test_the_export_with_its_window_predicts_as_the_job_does(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    tiny_bases.write_base("timm", tmp_path / "base")
    write_scans()
    settings = ["rounds=1", "data.parameters.window=[1000, 1400]", "model.parameters.imageSize=32"]
    options = [f"--set=spec.{setting}" for setting in settings]
    drafted = invoke("init", "--images", "north", "--images", "south.csv", "--base", "./base", *options)
    assert "site south: 20 training examples" in drafted.output
    assert invoke("run", "job.yaml").exit_code == 0
    pulled = invoke("model", "pull", "--format", "pretrained", "--file", "tuned", "runs/job")
    assert "window=[1000.0, 1400.0]" in pulled.output

    pipeline = transformers.pipeline("image-classification", "tuned", device="cpu")
    picture = read_picture(Path("north/b/1.png"), window=pipeline.model.config.fedjob_window)
    scores = {each["label"]: each["score"] for each in pipeline(picture)}
    predicted = json.loads(invoke("predict", "runs/job", "--image", "north/b/1.png", "-o", "json").stdout)
    assert predicted["probabilities"][0] == pytest.approx([scores["a"], scores["b"]], abs=1e-5)
