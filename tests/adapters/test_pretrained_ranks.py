"""The pretrained models on two ranks, with gloo on the CPU."""

import numpy as np
import pytest
import torch

from fedjob_client._adapter import adapter_of
from fedjob_client.torch._ranks.processes import processes
from fedjob_client.trainer import TrainConfig
from fedjob_protocol._runtime.gpus import GPUS_VARIABLE
from fedjob_workloads._finetuning.trainers.recomputation import start_recomputing
from tests.adapters import tiny_bases
from tests.adapters.test_pretrained import IMAGE, LANGUAGE, TEXT, dataset, trainer_of


@pytest.fixture(scope="module", autouse=True)
def _no_rank_is_left():
    yield
    processes().close()


def updates(name, kind, folder, monkeypatch, lora):
    items, labels = (tiny_bases.pictures if name == IMAGE else tiny_bases.texts)(11)
    data = dataset(items, None if name == LANGUAGE else labels)
    trainer = trainer_of(name, data, base=str(tiny_bases.write_base(kind, folder)), lora=lora)
    for layer in trainer.model.modules():
        if isinstance(layer, torch.nn.Dropout):
            layer.p = 0
    params, config = trainer.init(0), TrainConfig(round=1, epochs=2, batch_size=5, learning_rate=0.05)
    one = trainer.train(params, config)
    monkeypatch.setenv(GPUS_VARIABLE, "2")
    two = trainer.train(params, config)
    assert (len(processes().ids), two.num_examples, adapter_of(trainer).idle_gpus()) == (1, 11, None)
    return one, two


@pytest.mark.matrix
@pytest.mark.filterwarnings("ignore:Grad strides do not match")  # about speed, for the class token of a ViT
@pytest.mark.parametrize("lora", [None, {"rank": 2}], ids=["whole", "lora"])
@pytest.mark.parametrize(("name", "kind"), [(IMAGE, "vit"), (TEXT, "bert"), (LANGUAGE, "gpt2"), (LANGUAGE, "llama")])
def test_without_dropout_two_ranks_give_the_update_of_one_device(tmp_path, monkeypatch, name, kind, lora):
    one, two = updates(name, kind, tmp_path, monkeypatch, lora)
    assert max(abs(array).max() for array in one.delta.values()) > 1e-3
    for key, array in one.delta.items():
        np.testing.assert_allclose(two.delta[key], array, atol=1e-5, err_msg=key)
    assert two.metrics == pytest.approx(one.metrics, abs=1e-5)


@pytest.mark.parametrize(("name", "kind", "lora"), [(IMAGE, "timm", None), (TEXT, "bert", {"rank": 2})])
def test_two_ranks_give_the_same_bits_with_gradient_checkpointing(tmp_path, monkeypatch, name, kind, lora):
    items, labels = (tiny_bases.pictures if name == IMAGE else tiny_bases.texts)(8)
    trainer = trainer_of(name, dataset(items, labels), base=str(tiny_bases.write_base(kind, tmp_path)), lora=lora)
    monkeypatch.setenv(GPUS_VARIABLE, "2")
    params, config = trainer.init(0), TrainConfig(round=1, batch_size=4, learning_rate=0.05)
    plain = trainer.train(params, config)
    assert start_recomputing(trainer.model)
    np.testing.assert_equal(trainer.train(params, config).delta, plain.delta)


def test_a_base_of_timm_with_batch_norm_moves_in_the_same_direction(tmp_path, monkeypatch):
    found = updates(IMAGE, "timm", tmp_path, monkeypatch, None)
    one, two = (np.concatenate([array.ravel() for array in update.delta.values()]) for update in found)
    assert np.corrcoef(one, two)[0, 1] > 0.8
