"""The results of a fine-tuning job are written without PyTorch, which the writer's image lacks."""

import runpy
import subprocess
import sys

import pytest
import transformers

import fedjob
from tests.support import runs
from tests.support.delivery import files_in, listed_files, pulled_files
from tests.support.repository import ROOT

WRITER = """
import pathlib, sys
sys.modules.update(dict.fromkeys(["torch", "transformers", "peft"]))
from fedjob._delivery.writer import deliver
from fedjob._local.folder import RunFolder
deliver(RunFolder(pathlib.Path("run")), "delivered")
"""


@pytest.mark.slow
def test_a_fine_tuned_model_is_delivered_as_it_is_pulled(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    runpy.run_path(str(ROOT / "examples/56-fine-tuning/make_data.py"), run_name="__main__")
    config = transformers.ResNetConfig(embedding_size=8, hidden_sizes=[8], depths=[1], layer_type="basic")
    transformers.ResNetModel(config).save_pretrained("base")
    transformers.ConvNextImageProcessor(size={"shortest_edge": 32}).save_pretrained("base")
    for command in ("init --images north --base base --set spec.rounds=1", "run job.yaml --dir run"):
        done = runs.fedjob(*command.split(), cwd=tmp_path)
        assert done.returncode == 0, done.stdout + done.stderr
    subprocess.run([sys.executable, "-c", WRITER], check=True)
    expected = pulled_files(fedjob.open("run"), tmp_path / "pulled", model=None)
    assert expected.items() <= listed_files(files_in(tmp_path / "delivered")).items()
