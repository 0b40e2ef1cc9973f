"""Pinning a base in a folder, and the jobs that are refused before it is loaded."""

import json
import shutil

import numpy as np
import pytest
from safetensors.numpy import save_file

from fedjob_client._lifecycle.workload import built_in_factory
from fedjob_client.builtin import make_model
from fedjob_client.errors import SettingsError
from fedjob_operator._validation.parameters import builtin_problems
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._finetuning.declaration import PretrainedParameters
from fedjob_workloads._finetuning.trainers import libraries
from fedjob_workloads._finetuning.trainers.bases import INDEX, pin, verified
from fedjob_workloads._finetuning.trainers.defaults import drafted
from tests.unit.operator.api_samples import spec


@pytest.fixture
def base(tmp_path):
    (folder := tmp_path / "base").mkdir()
    (folder / "config.json").write_text('{"model_type": "bert", "label2id": {"auto_map": 1}}')
    (folder / "vocab.txt").write_text("a\nb\n")
    save_file({"w": np.ones((2, 3), np.float32)}, folder / "model.safetensors")
    return folder


def test_only_the_files_that_are_loaded_count(base, tmp_path):
    pinned, copy = pin(str(base)), shutil.copytree(base, tmp_path / "copy")
    for name in ("README.md", "adapter_config.json", "pytorch_model.bin", "modeling.py"):
        (copy / name).write_text("other")
    assert (pin(str(copy)).digest, pinned.num_weights, pinned.revision) == (pinned.digest, 6, None)
    with pin(str(copy)).isolated() as folder:
        assert sorted(file.name for file in folder.iterdir()) == ["config.json", "model.safetensors", "vocab.txt"]


def test_a_stored_attention_mask_is_no_weight(base):
    tensors = {"h.0.attn.bias": np.ones((1, 1, 8, 8), np.float32), "h.0.attn.c_attn.bias": np.ones(3, np.float32)}
    save_file(tensors, base / "model.safetensors", metadata={"format": "pt"})
    assert pin(str(base)).num_weights == 3


@pytest.mark.parametrize("name", ["config.json", "vocab.txt", "chat_template.jinja", "model.safetensors"])
def test_a_changed_file_is_refused_by_the_digest(base, name):
    settings = PretrainedParameters(base=str(base), revision="a" * 40, digest=pin(str(base)).digest)
    assert verified(settings).digest == settings.digest
    if name == "model.safetensors":
        save_file({"w": np.zeros((2, 3), np.float32)}, base / name)
    else:
        (base / name).write_text("{}")
    with pytest.raises(SettingsError, match=r"but model\.parameters\.digest is"):
        verified(settings)


@pytest.mark.parametrize(
    ("name", "settings", "message"),
    [
        ("config.json", {"auto_map": {"AutoModel": "own.Model"}}, "code of its own"),
        ("config.json", {"text_config": {"_attn_implementation_internal": "own/kernel"}}, "code of its own"),
        ("tokenizer_config.json", {"auto_map": ["own.Tokenizer"]}, "code of its own"),
        ("preprocessor_config.json", {"auto_map": {"AutoImageProcessor": "own.Processor"}}, "code of its own"),
        ("config.json", {"transformers_weights": "adapter_model.bin"}, "other files"),
        ("config.json", {"architecture": "hf-hub:own/model"}, "another model"),
        ("config.json", {"model_args": {"checkpoint_path": "own.pth"}}, "other weights"),
        ("config.json", {"quantization_config": {"bits": 4}}, "quantised"),
        ("config.json", [], "no JSON object"),
    ],
)
def test_settings_that_bring_code_or_other_files_are_refused(base, name, settings, message):
    (base / name).write_text(json.dumps(settings))
    with pytest.raises(SettingsError, match=f"its {name} .*{message}"):
        pin(str(base))


def test_pickles_are_refused_also_as_shards(base):
    shard = (base / "model.safetensors").rename(base / "pytorch_model.bin")
    with pytest.raises(SettingsError, match=r"pickles such as pytorch_model\.bin are never loaded"):
        pin(str(base))
    (base / INDEX).write_text(json.dumps({"weight_map": {"w": shard.name}}))
    with pytest.raises(SettingsError, match="missing or no safetensors"):
        pin(str(base))
    shard = shard.rename(base / "model-00001-of-00001.safetensors")
    (base / INDEX).write_text(json.dumps({"weight_map": {"w": shard.name}}))
    assert pin(str(base)).num_weights == 6


@pytest.mark.parametrize("length", [0, 5, 30, -1])
def test_incomplete_weights_are_refused(base, length):
    (base / "model.safetensors").write_bytes((base / "model.safetensors").read_bytes()[:length])
    with pytest.raises(SettingsError, match="incomplete or no safetensors file"):
        pin(str(base))


def test_a_folder_has_to_exist_and_has_no_revision(base):
    with pytest.raises(SettingsError, match="no such folder"):
        pin(str(base / "other"))
    with pytest.raises(SettingsError, match="a folder has no revision"):
        pin(str(base), "main")


@pytest.mark.parametrize("lora", [False, True])
@pytest.mark.parametrize("model", ["text-classifier", "language-model"])
def test_a_draft_is_a_valid_spec(base, model, lora):
    found = spec(**drafted(model, pin(str(base)), lora), data={"name": "texts", "path": "a.jsonl"})
    assert list(builtin_problems(found)) == []
    assert ("lora" in found.model.parameters) == lora


@pytest.mark.parametrize(("kind", "width", "rate"), [("dinov2", 384, 2e-5), ("vit", 192, 5e-5), ("vit", 1024, 3e-5)])
def test_a_narrow_vision_transformer_gets_no_larger_steps(base, kind, width, rate):
    (base / "config.json").write_text(f'{{"model_type": "{kind}", "hidden_size": {width}}}')
    (base / "preprocessor_config.json").write_text("{}")
    assert drafted("image-classifier", pin(str(base)), lora=False)["training"]["learningRate"] == rate


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"data": {"name": "digits"}}, "needs the data set texts, not digits"),
        ({"newton": True}, "Newton does not train it; use FedAvg"),
        ({}, "needs absent_library; install fedjob with the extra `pretrained`"),
    ],
)
def test_a_client_refuses_before_it_fetches_the_base(monkeypatch, fields, message):
    monkeypatch.setattr(libraries, "TRAINING", ("absent_library",))
    job = {"model": {"name": "language-model", "parameters": {"base": "./absent"}}, "data": {"name": "texts"}} | fields
    with pytest.raises(SettingsError, match=message):
        built_in_factory(ClientConfig(job_uid="u", job_name="job", name="north", **job))


def test_a_pretrained_model_is_none_of_numpy():
    with pytest.raises(SettingsError, match="only in a job with the data set images"):
        make_model("image-classifier", {"base": "a/b"})
