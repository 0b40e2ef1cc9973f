"""Fine-tune with transformers and PyTorch alone, with the settings of a manifest.

The program reads the pickled arguments of `results` from standard input, and prints JSON.
"""

import json
import math
import pickle
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import redirect_stdout
from pathlib import Path
from typing import Any

import torch
import transformers
from PIL import Image

from bench.training.pretrained_data import Example, Problem


class PlainModel:
    """A base with a new head, or a folder that ``fedjob model pull`` has written."""

    def __init__(self, source: str | Path, *, has_pictures: bool, size: int | None = None, **options: Any) -> None:
        torch.manual_seed(0)
        transformers.utils.logging.set_verbosity_error()
        transformers.utils.logging.disable_progress_bar()
        kind = "AutoModelForImageClassification" if has_pictures else "AutoModelForSequenceClassification"
        self.model = getattr(transformers, kind).from_pretrained(source, ignore_mismatched_sizes=True, **options)
        self._has_pictures = has_pictures
        if size:
            settings = self.model.config.pretrained_cfg | {"input_size": [3, size, size]}
            self._processor = transformers.TimmWrapperImageProcessor(settings)
        else:
            processor = transformers.AutoImageProcessor if has_pictures else transformers.AutoTokenizer
            self._processor = processor.from_pretrained(source, revision=options.get("revision"))

    def _batches(self, examples: Sequence[Example], size: int) -> Iterator[tuple[Any, Any]]:
        """Yield logits and labels."""
        for begin in range(0, len(examples), size):
            items, labels = zip(*examples[begin : begin + size], strict=True)
            if self._has_pictures:
                inputs = self._processor([Image.open(file).convert("RGB") for file in items])
            else:
                inputs = self._processor(list(items), padding=True, truncation=True, return_tensors="pt")
            yield self.model(**inputs).logits, torch.tensor(labels)

    def fit(self, train: Sequence[Example], held_out: Sequence[Example], spec: Mapping[str, Any]) -> None:
        """Train one epoch for each round and evaluate it, as the job does; Adam keeps its state throughout."""
        rate, size = spec["training"]["learningRate"], spec["training"]["batchSize"]
        if spec["model"]["parameters"].get("frozenEmbeddings"):
            self.model.get_input_embeddings().requires_grad_(requires_grad=False)
        optimizer = torch.optim.Adam([item for item in self.model.parameters() if item.requires_grad], rate, fused=True)
        for epoch in range(spec["rounds"]):
            optimizer.param_groups[0]["lr"] = rate * (1 + math.cos(math.pi * epoch / spec["rounds"])) / 2
            self.model.train()
            order = torch.randperm(len(train))[: len(train) - (len(train) % size == 1)]  # BatchNorm needs two rows
            for logits, labels in self._batches([train[at] for at in order], size):
                optimizer.zero_grad()
                torch.nn.functional.cross_entropy(logits, labels).backward()
                optimizer.step()
            self.accuracy(held_out)

    def accuracy(self, examples: Sequence[Example], classes: Sequence[str] | None = None) -> float:
        """Return the share of right answers. With ``classes``, the model's own labels say which output is which."""
        names = self.model.config.id2label
        meaning = torch.tensor([classes.index(names[at]) if classes else at for at in range(len(names))])
        self.model.eval()
        with torch.no_grad():
            right = sum(int((meaning[logits.argmax(1)] == y).sum()) for logits, y in self._batches(examples, 32))
        return right / len(examples)


def results(
    problem: Problem, spec: Mapping[str, Any], groups: Mapping[str, Sequence[str]], tuned: Path | None, began: float
) -> Iterator[tuple[str, float, float]]:
    """Yield name, accuracy and seconds of a model for each group of sites, and test the folder of a job.

    The seconds of the first model count from ``began``, and so include the start of this process.
    """
    given, has_pictures = spec["model"]["parameters"], spec["data"]["name"] == "images"
    options = {"size": given.get("imageSize"), "revision": given["revision"], "num_labels": len(problem.classes)}
    for name, members in groups.items():
        model = PlainModel(given["base"], has_pictures=has_pictures, **options)
        train, held_out = ([each for at in members for each in part[at]] for part in (problem.train, problem.held_out))
        model.fit(train, held_out, spec)
        seconds = time.time() - began
        yield name, model.accuracy(problem.test), seconds
        began = time.time()
    if tuned:
        yield "federated", PlainModel(tuned, has_pictures=has_pictures).accuracy(problem.test, problem.classes), 0.0


if __name__ == "__main__":
    with redirect_stdout(sys.stderr):
        found = list(results(*pickle.load(sys.stdin.buffer)))
    json.dump(found, sys.stdout)
