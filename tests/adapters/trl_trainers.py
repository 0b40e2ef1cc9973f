"""Trainers whose ``fit`` calls TRL, on a tiny Llama."""

import tempfile

import datasets
import peft
import transformers as hf
import trl

from fedjob_client.torch import TorchTrainer
from tests.adapters.tiny_bases import ENDS, SIZES, TEMPLATE, TEXT, texts, tokenizer


def lora():
    return peft.LoraConfig(r=2, task_type="CAUSAL_LM")


class Whole(TorchTrainer):
    def make_model(self):
        return hf.LlamaForCausalLM(hf.LlamaConfig(**SIZES, **TEXT, **ENDS))

    def options(self):
        return {"processing_class": tokenizer(template=TEMPLATE)}

    def finish(self, loop):
        pass

    def fit(self, config):
        words, _ = texts(4, self.context.index)
        with tempfile.TemporaryDirectory() as folder:
            arguments = trl.SFTConfig(folder, max_steps=2, learning_rate=0.01, seed=config.seed % 2**32, use_cpu=True)
            examples = datasets.Dataset.from_dict({"text": words})
            loop = trl.SFTTrainer(self.model, arguments, train_dataset=examples, **self.options())
            loop.train()
        self.finish(loop)
        return len(words), {}


class Adapted(Whole):
    shared = "trainable"

    def make_model(self):
        return peft.get_peft_model(super().make_model(), lora())


class WithTokenizer(Adapted):
    def __init__(self, context):
        super().__init__(context)
        self.tokenizer = tokenizer(template=TEMPLATE)

    def options(self):
        return {"processing_class": self.tokenizer}


class AdaptedLate(Whole):
    def options(self):
        return super().options() | {"peft_config": lora()}
