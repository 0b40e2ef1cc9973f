"""An adapter gives the job's results on a base that is loaded anew, or its job is refused."""

import pytest
import torch
from peft import LoraConfig, PeftModel, get_peft_model
from transformers import LlamaConfig, LlamaForCausalLM

from fedjob._results.adapter import WEIGHTS, adapter_bytes, write_config
from fedjob_client._lifecycle.model_signature import check_adapter
from fedjob_client.errors import TrainerError
from fedjob_client.torch import TorchTrainer
from fedjob_client.trainer import TrainConfig
from fedjob_protocol._numerics.tensors import encode
from tests.unit.client.builders import a_context

TOKENS = torch.tensor([[8, 1, 9, 2, 8, 3], [9, 3, 8, 2, 9, 1]])
NEW = [8, 9]

pytestmark = pytest.mark.filterwarnings("ignore::UserWarning")  # PEFT's advice about tied weights


@pytest.fixture(scope="module")
def bases(tmp_path_factory):
    root = tmp_path_factory.mktemp("bases")
    sizes = {"hidden_size": 8, "intermediate_size": 8, "num_hidden_layers": 1, "num_attention_heads": 1}
    for name, vocabulary in {"tied": 8, "untied": 8, "whole": 10}.items():
        config = LlamaConfig(vocab_size=vocabulary, tie_word_embeddings=name == "tied", initializer_range=0.5, **sizes)
        LlamaForCausalLM(config).save_pretrained(root / name)
    return root


def resized(model):
    model.resize_token_embeddings(10, mean_resizing=False)


def with_new_layer(model):
    model.model.layers[0].mlp.up_proj = torch.nn.Linear(8, 8, bias=False)


def a_trainer(folder, change=resized, also=(), *, freezes_a=False, **lora):
    class Own(TorchTrainer):
        shared, also_shared, loads = "trainable", also, 0

        def base(self):
            Own.loads += 1
            change(model := LlamaForCausalLM.from_pretrained(folder))
            return model

        def make_model(self):
            model = get_peft_model(self.base(), LoraConfig(r=2, target_modules=["q_proj", "v_proj"], **lora))
            for name, value in model.named_parameters():
                value.requires_grad_(value.requires_grad and not (freezes_a and "lora_A" in name))
            return model

        def make_loader(self, split, batch_size, generator=None):
            return torch.utils.data.DataLoader(TOKENS, batch_size)

        def forward(self, batch):
            return self.model(input_ids=batch[:, :-1]).logits.flatten(0, 1), batch[:, 1:].flatten()

    return Own(a_context())


@pytest.mark.parametrize(
    ("base", "settings", "named"),
    [
        ("tied", {}, "embed_tokens"),
        ("untied", {"modules_to_save": ["embed_tokens"]}, "lm_head"),
        ("untied", {"trainable_token_indices": NEW}, "lm_head"),
        ("tied", {"trainable_token_indices": NEW[:1]}, "embed_tokens"),
        ("whole", {"change": with_new_layer}, "up_proj"),
    ],
)
def test_random_frozen_weights_are_refused_with_their_names(bases, base, settings, named):
    with pytest.raises(TrainerError, match=rf"the frozen \S*{named}.* random values.*also_shared = \[\"base_model"):
        check_adapter(a_trainer(bases / base, **settings))


@pytest.mark.parametrize(
    ("base", "settings"),
    [
        ("tied", {"also": ["base_model.model.model.embed_tokens.weight", "base_model.model.lm_head.weight"]}),
        ("tied", {"trainable_token_indices": NEW}),
        ("tied", {"change": lambda model: model.resize_token_embeddings(10)}),
        ("untied", {"modules_to_save": ["embed_tokens", "lm_head"]}),
        ("untied", {"trainable_token_indices": {"embed_tokens": NEW, "lm_head": NEW}}),
        ("whole", {"change": with_new_layer, "modules_to_save": ["up_proj"]}),
        ("whole", {"change": lambda _: None, "freezes_a": True}),
    ],
    ids=["also shared", "tokens", "mean", "modules", "untied tokens", "new layer", "frozen A"],
)
def test_an_accepted_adapter_gives_the_same_scores_after_loading(bases, base, settings, tmp_path):
    trainer = a_trainer(bases / base, **settings)
    check_adapter(trainer)
    params, description = trainer.init(0), trainer.describe_tensors()
    delta = trainer.train(params, TrainConfig(round=1, seed=1, epochs=5, learning_rate=0.1)).delta
    arrays = {name: params[name] + delta[name] for name in params}
    (tmp_path / WEIGHTS).write_bytes(adapter_bytes(encode(arrays), arrays, description))
    write_config(tmp_path / WEIGHTS, description, force=False)
    torch.manual_seed(99)
    loaded = PeftModel.from_pretrained(trainer.base(), tmp_path).eval()
    torch.testing.assert_close(loaded(TOKENS).logits, trainer.model.eval()(TOKENS).logits, atol=2e-3, rtol=0)


def test_an_unchanged_base_is_not_loaded_a_second_time(bases):
    trainer = a_trainer(bases / "whole", lambda _: None, modules_to_save=["lm_head"])
    check_adapter(trainer)
    assert trainer.loads == 1


def test_a_configuration_of_the_user_stays_unless_forced(bases, tmp_path):
    description, file = a_trainer(bases / "whole", lambda _: None).describe_tensors(), tmp_path / "adapter_config.json"
    file.write_text("mine")
    write_config(tmp_path / WEIGHTS, description, force=False)
    assert file.read_text() == "mine"
    write_config(tmp_path / WEIGHTS, description, force=True)
    assert LoraConfig.from_pretrained(tmp_path).r == 2
