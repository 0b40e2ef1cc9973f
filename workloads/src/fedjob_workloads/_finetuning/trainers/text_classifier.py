"""The trainer of the model ``text-classifier``, which fine-tunes a pretrained text model to classify.

One parent class loads the tokenizer, as ``self.processor``, and limits the length of texts. The other adds a layer for
the job's classes, and the metrics. This one pads and truncates batches, and applies ``frozenEmbeddings``, with which
the embeddings of the tokens are neither trained nor sent.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from typing_extensions import override

from fedjob_client.errors import DataError
from fedjob_client.trainer import ClientContext
from fedjob_workloads._finetuning.declaration import TextClassifierParameters
from fedjob_workloads._finetuning.trainers.bases import PinnedBase
from fedjob_workloads._finetuning.trainers.classifier import Classifier
from fedjob_workloads._finetuning.trainers.texts import TextTrainer


class TextClassifierTrainer(TextTrainer, Classifier):
    """Classifies strings."""

    auto_class = "AutoModelForSequenceClassification"

    def __init__(self, context: ClientContext, base: PinnedBase, settings: TextClassifierParameters) -> None:
        self._freezes_embeddings = bool(settings.frozen_embeddings)
        if self._freezes_embeddings:
            vars(self)["shared"] = "trainable"  # send no frozen tensors; `shared` is declared as a class variable
        super().__init__(context, base, settings)

    @override
    def _load_processor(self, folder: Path, config: Any) -> Any:
        tokenizer = super()._load_processor(folder, config)
        # Padding on the left would shift the positions of a text, so only a model such as XLNet gets it.
        reads_last_position = getattr(config, "summary_type", None) == "last"
        side = "left" if reads_last_position else "right"
        settings = {"model_max_length": self.max_length, "padding_side": side, "truncation_side": "right"}
        for name, value in settings.items():
            setattr(tokenizer, name, value)
        tokenizer.init_kwargs |= settings  # save_pretrained writes these, and not the attributes
        return tokenizer

    @override
    def make_model(self) -> Any:
        model = super().make_model()
        config = model.config.get_text_config()
        # A decoder classifies by the last token that is not padding, so it has to know the token for that.
        config.pad_token_id = self.processor.pad_token_id
        # Gradient checkpointing turns the cache of keys and values off, which changes the rounding. So it is never on.
        if getattr(config, "use_cache", False):
            config.use_cache = False
        if self._freezes_embeddings and not self._lora:  # adapters leave them frozen anyway
            model.get_input_embeddings().requires_grad_(requires_grad=False)
        return model

    @override
    def _measure(self, item: Any) -> tuple[int, bool]:
        length = len(self.processor(item, verbose=False)["input_ids"])
        is_usable = length > 0
        return length, is_usable

    @override
    def _batch(self, items: Sequence[Any]) -> dict[str, Any]:
        if not all(isinstance(item, str) for item in items):
            raise DataError("model text-classifier: takes plain texts, not chats or prompts; give a column of texts")
        batch = dict(self.processor(list(items), truncation=True, padding=True, return_tensors="pt"))
        if "attention_mask" in batch:
            has_tokens = batch["attention_mask"].any(dim=1)
            if not has_tokens.all():
                raise DataError("model text-classifier: a text is empty; remove it")
        return batch

    @override
    def _try_out(self) -> None:
        self._logits(self._batch(["a", "a b"]))  # different lengths, so that padding is tried too
