"""LoRA fine-tuning of a language model: transfer, storage, and loading the result with PEFT."""

import json

import pytest
import torch
from peft import LoraConfig, PeftModel, get_peft_model, get_peft_model_state_dict
from torch.nn.functional import cross_entropy
from transformers import LlamaConfig, LlamaForCausalLM, Trainer, TrainingArguments

from fedjob_client.errors import TrainerError
from fedjob_client.torch import TorchTrainer
from fedjob_client.trainer import TrainConfig
from tests.support.repository import ROOT
from tests.support.runs import Folder, fedjob
from tests.unit.client.builders import a_context

EXAMPLE = ROOT / "examples" / "54-lora"


def test_only_the_adapter_is_uploaded_and_stored_and_peft_loads_it(tmp_path, monkeypatch):
    run, folder = tmp_path / "run", tmp_path / "adapter"
    done = fedjob("run", EXAMPLE / "job.yaml", "--dir", run, "-o", "json", cwd=tmp_path, timeout=270)
    assert done.returncode == 0, done.stderr
    sent = [each.bytes for record in Folder(run).rounds() for each in record.contributors]
    assert len(sent) == 10
    assert max(sent) < 435_000
    assert sum(file.stat().st_size for file in run.rglob("*")) < 1_000_000

    monkeypatch.syspath_prepend(str(EXAMPLE))
    from adapter.client import BASE, sentences  # noqa: PLC0415 - found in the example's folder

    pulled = fedjob("model", "pull", run, "--file", folder / "adapter_model.safetensors", cwd=tmp_path)
    assert pulled.returncode == 0, pulled.stderr
    status = json.loads(done.stdout.splitlines()[-1])["status"]
    reported = next(item["value"] for item in status["metrics"] if item["name"] == "loss")
    torch.manual_seed(3)  # the job's: the base has random weights
    model = PeftModel.from_pretrained(LlamaForCausalLM(BASE), folder).eval()
    tokens = sentences(1000, 96)
    with torch.no_grad():
        scores = model(input_ids=tokens[:, :-1]).logits
    loss = cross_entropy(scores.flatten(0, 1), tokens[:, 1:].flatten()).item()
    assert loss == pytest.approx(reported, rel=1e-5)
    assert loss < 2.5  # ln 32 = 3.47 is the loss of uniform guessing


class Small(TorchTrainer):
    """An adapter, and a head that is trained as a whole."""

    shared = "trainable"

    def make_model(self):
        config = LlamaConfig(
            vocab_size=8, hidden_size=8, intermediate_size=8, num_hidden_layers=1, num_attention_heads=1
        )
        lora = LoraConfig(r=2, target_modules=["q_proj"], modules_to_save=["lm_head"])
        return get_peft_model(LlamaForCausalLM(config), lora)


def test_names_are_those_that_peft_saves():
    trainer = Small(a_context())
    assert sorted(trainer.init(7)) == sorted(get_peft_model_state_dict(trainer.model, save_embedding_layers=False))


def test_a_trainable_parameter_that_peft_does_not_save_is_reported():
    class Larger(Small):
        def make_model(self):
            model = super().make_model()
            model.get_base_model().model.norm.requires_grad_(True)
            return model

    with pytest.raises(TrainerError, match=r"PEFT saves no '.*norm.weight', which is trainable"):
        Larger(a_context())


def test_the_transformers_trainer_works_as_a_training_loop(tmp_path):
    class Theirs(Small):
        def fit(self, config):
            arguments = TrainingArguments(
                output_dir=tmp_path, num_train_epochs=config.epochs, learning_rate=config.learning_rate,
                seed=config.seed % 2**32, save_strategy="no", report_to="none", disable_tqdm=True,
                dataloader_pin_memory=False,
            )  # fmt: skip
            texts = [{"input_ids": [1, 2, 3, number % 8], "labels": [1, 2, 3, number % 8]} for number in range(20)]
            done = Trainer(self.model, arguments, train_dataset=texts).train()
            return len(texts), {"loss": done.training_loss}

    def change(mu):
        trainer = Theirs(a_context())
        config = TrainConfig(round=1, seed=2**40, epochs=4, learning_rate=0.01, proximal_mu=mu)
        update = trainer.train(trainer.init(7), config)
        assert update.num_examples == 20
        return update.delta["base_model.model.lm_head.weight"]

    free, again, held = change(0.0), change(0.0), change(100.0)
    assert free.any()
    assert free.tobytes() == again.tobytes()
    assert abs(held).sum() < abs(free).sum()
