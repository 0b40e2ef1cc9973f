"""Bases with random weights and a few kilobytes, and examples that they can learn."""

import string
from pathlib import Path

import numpy as np
import timm
import torch
import transformers as hf
from PIL import Image
from tokenizers import Tokenizer, decoders, models, processors

TEMPLATE = (
    "{% for m in messages %}{{ m.role[0] }}:{{ m.content }}<end>;{% endfor %}"
    "{% if add_generation_prompt %}a:{% endif %}"
)
LETTERS = ["<unk>", "<end>", "<cls>", "<pad>", *string.ascii_lowercase, *string.digits, *" :;?"]
SIZES = {"hidden_size": 16, "num_hidden_layers": 1, "num_attention_heads": 2, "intermediate_size": 32}
TEXT = {"vocab_size": len(LETTERS), "max_position_embeddings": 64, "initializer_range": 0.2}
ENDS = {"bos_token_id": 2, "eos_token_id": 1}
COLOURS = ("red", "green", "blue")


def tokenizer(*, is_encoder: bool = False, template: str | None = None):
    """Return a tokenizer of single letters. As with GPT-2, that of a decoder has no token for padding."""
    letters = Tokenizer(models.BPE({letter: at for at, letter in enumerate(LETTERS)}, [], unk_token="<unk>"))
    letters.decoder = decoders.Fuse()
    if is_encoder:
        letters.post_processor = processors.TemplateProcessing("<cls> $A", special_tokens=[("<cls>", 2)])
    special = {"unk_token": "<unk>", "eos_token": "<end>"} | ({"pad_token": "<pad>"} if is_encoder else {})
    return hf.PreTrainedTokenizerFast(tokenizer_object=letters, chat_template=template, **special)


def write_base(kind: str, folder: Path) -> Path:
    """Write ``timm``, ``resnet``, ``vit``, ``bert``, ``gpt2`` or ``llama``, which has a chat template."""
    torch.manual_seed(1)
    if kind == "timm":
        model = timm.create_model("test_resnet", num_classes=3)
        labels = {"label_names": ["old", "older", "oldest"]}
        timm.models._hub.save_for_hf(model, folder, model_config=labels, safe_serialization=True)
        return folder
    resnet = hf.ResNetConfig(embedding_size=8, hidden_sizes=[8, 16], depths=[1, 1], layer_type="basic", num_labels=5)
    parts = {
        "resnet": lambda: (
            hf.ResNetForImageClassification(resnet),
            hf.ConvNextImageProcessor(size={"shortest_edge": 24}),
        ),
        "vit": lambda: (
            hf.ViTModel(hf.ViTConfig(image_size=16, patch_size=8, **SIZES)),
            hf.ViTImageProcessor(size={"height": 16, "width": 16}),
        ),
        "bert": lambda: (
            hf.BertForMaskedLM(hf.BertConfig(pad_token_id=3, **SIZES, **TEXT)),
            tokenizer(is_encoder=True),
        ),
        "gpt2": lambda: (
            hf.GPT2LMHeadModel(hf.GPT2Config(n_embd=16, n_layer=1, n_head=2, **TEXT, **ENDS)),
            tokenizer(),
        ),
        "llama": lambda: (
            hf.LlamaForCausalLM(hf.LlamaConfig(**SIZES, **TEXT, **ENDS)).bfloat16(),
            tokenizer(template=TEMPLATE),
        ),
    }
    for part in parts[kind]():
        part.save_pretrained(folder)
    return folder


def pictures(count: int, seed: int = 0) -> tuple[list[Image.Image], list[int]]:
    """Return noisy pictures of mixed sizes. The class is the brightest of the three channels."""
    draw, labels = np.random.default_rng(seed), [at % 3 for at in range(count)]
    pixels = [draw.integers(0, 100, (*draw.integers(20, 40, 2), 3)) + 150 * np.eye(3)[label] for label in labels]
    return [Image.fromarray(each.astype(np.uint8)) for each in pixels], labels


def texts(count: int, seed: int = 0) -> tuple[list[str], list[int]]:
    """Return words of mixed lengths. Each class has its own letters."""
    draw, labels = np.random.default_rng(seed), [at % 3 for at in range(count)]
    return ["".join(draw.choice([*("abc", "klm", "xyz")[label]], draw.integers(3, 20))) for label in labels], labels


def write_pictures(folder: Path, count: int, seed: int, classes: tuple[str, ...] = COLOURS) -> Path:
    """Write a folder for each of some classes."""
    for at, (picture, label) in enumerate(zip(*pictures(count, seed), strict=True)):
        if COLOURS[label] in classes:
            (folder / COLOURS[label]).mkdir(parents=True, exist_ok=True)
            picture.save(folder / COLOURS[label] / f"{at}.png")
    return folder
