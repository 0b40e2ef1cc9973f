"""Fine-tune with transformers and PyTorch alone, with the settings of a manifest."""

import math
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import torch
import transformers
from PIL import Image

from bench.training.pretrained_data import Example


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
        optimizer = torch.optim.Adam(self.model.parameters(), rate, fused=True)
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
