"""The two tasks, and the files of their sites."""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import numpy as np

from bench.training.pretrained_data import read_idx

TOKENIZER: Final = "google-bert/bert-base-uncased"
TOPICS: Final = (
    ("computers", "science", "linux", "knghtbrd", "perl", "education"),
    ("songs-poems", "art", "literature", "wisdom", "men-women", "humorists"),
    ("politics", "law", "work", "people", "definitions"),
)
"""The files of Debian's fortunes at each site."""
HELD_OUT: Final = 12
"""A site holds out every so-many-th fortune."""
PICTURES: Final = (512, 1024, 2048, 4096)
"""At each site."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Task:
    """A job whose sites' files are written."""

    title: str
    script: str
    sites: int
    rounds: int
    strategy: Mapping[str, Any]
    arguments: tuple[str, ...] = ()
    """Of the script, after the folder and the seed."""
    guessing_loss: float
    """The loss of a model that knows only how frequent each answer is."""


def text_task(source: Path, folder: Path) -> Task:
    """Write the tokens of fortunes, with other topics at each site."""
    from huggingface_hub import hf_hub_download  # noqa: PLC0415 - optional
    from tokenizers import Tokenizer  # noqa: PLC0415 - optional

    tokenizer = Tokenizer.from_file(hf_hub_download(TOKENIZER, "tokenizer.json"))
    vocabulary = tokenizer.get_vocab_size()
    training = []
    validation = []
    for topics in TOPICS:
        texts = [text for topic in topics for text in (source / topic).read_text("utf-8", "replace").split("\n%\n")]
        fortunes = [encoding.ids for encoding in tokenizer.encode_batch(texts)]
        training.append(np.concatenate([ids for at, ids in enumerate(fortunes) if at % HELD_OUT]))
        validation.append(np.concatenate(fortunes[::HELD_OUT]))
    counts = np.bincount(np.concatenate(training), minlength=vocabulary)
    ranks = np.argsort(np.argsort(-counts, kind="stable"))
    for site in range(len(TOPICS)):
        np.savez(folder / f"site-{site}.npz", training=ranks[training[site]], validation=ranks[validation[site]])
    frequencies = (counts + 0.5) / (counts + 0.5).sum()
    return Task(
        title=f"a transformer with a vocabulary of {vocabulary:,}, DiLoCo, {counts.sum():,} tokens of fortunes",
        script="text_script.py",
        sites=len(TOPICS),
        rounds=15,
        strategy={
            "name": "FedAvgM",
            "weighting": "Uniform",
            "parameters": {"nesterov": True, "momentum": 0.9, "serverLearningRate": 0.7},
        },
        arguments=(str(vocabulary),),
        guessing_loss=float(-np.log(frequencies[np.concatenate(validation)]).mean()),
    )


def image_task(source: Path, folder: Path) -> Task:
    """Write pictures of MNIST. A site has every fourth digit five times as often as the others.

    The sites divide the test set among them, so their mean loss is that on all of it.
    """
    pixels, labels = read_idx(source, "train")
    test_pixels, test_labels = read_idx(source, "t10k")
    sites = len(PICTURES)
    draw = np.random.default_rng(0)
    is_free = np.ones(len(labels), bool)
    for site, size in enumerate(PICTURES):
        weights = np.where(labels % sites == site, 5.0, 1.0) * is_free
        chosen = draw.choice(len(labels), size, replace=False, p=weights / weights.sum())
        is_free[chosen] = False
        np.savez(
            folder / f"site-{site}.npz",
            pixels=pixels[chosen],
            labels=labels[chosen],
            test_pixels=test_pixels[site::sites],
            test_labels=test_labels[site::sites],
        )
    return Task(
        title=f"a CNN on MNIST, FedAvg by examples, {', '.join(map(str, PICTURES))} pictures",
        script="image_script.py",
        sites=sites,
        rounds=15,
        strategy={"weighting": "Examples"},
        guessing_loss=float(np.log(10)),
    )
