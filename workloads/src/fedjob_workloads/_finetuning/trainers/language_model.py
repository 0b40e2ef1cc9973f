"""The trainer of the model ``language-model``, which teaches a pretrained decoder to continue texts.

An example is a text, a prompt with its answer, or a chat. The *learned* tokens, which count in the loss, are all those
of a text, and otherwise only those of the answers. For the prompt ``[5, 6]`` and the answer ``[7, 2]``, a batch has the
``input_ids`` ``[5, 6, 7, 2]`` and the ``labels`` ``[-100, -100, 7, 2]``. The output at each position is compared with
the label at the next. A prediction ends at a stop, such as the token for the end of a text.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

import numpy as np
import torch
from torch.nn.utils.rnn import pad_sequence
from typing_extensions import override

from fedjob_client._adapter import Adapter
from fedjob_client._gpu import named as gpu_errors
from fedjob_client.errors import DataError, SettingsError
from fedjob_client.trainer import Array, EvalConfig, Metrics, Params
from fedjob_protocol.config import Role
from fedjob_workloads._finetuning.trainers.texts import TextTrainer
from fedjob_workloads._finetuning.trainers.tokens import prompt_ids, stop_ids, tokens_of

IGNORED: Final = -100
"""The label of a token that is not learned, as in transformers."""
MAX_NEW_TOKENS: Final = 128


class LanguageModelTrainer(TextTrainer):
    """Predicts the next token. Loss and accuracy are means over the learned tokens, however they are batched."""

    auto_class = "AutoModelForCausalLM"
    evaluation_rows = 4  # a small batch, since each token has a logit for every word of the vocabulary
    evaluation_sums: Mapping[str, float] | None = None
    """The sums behind the last evaluation, ``rows`` and ``loss``. Unlike metrics, they add up over sites."""

    @override
    def _check_data(self) -> None:
        if self.data.num_classes is not None:
            raise DataError(
                "model language-model: learns no classes; remove data.parameters.label, or use text-classifier"
            )

    @override
    def _try_out(self) -> None:
        # Two texts that differ only in their last token: a decoder gives both the same outputs before it.
        ids = torch.tensor([[1, 2, 3], [1, 2, 4]], device=self.device)
        with self._in_base_type():  # one text at a time, since 16 bits may round two rows of a batch far apart
            outputs = [self.model(input_ids=text, attention_mask=torch.ones_like(text)) for text in ids.split(1)]
        first, second = (output.logits[0, :2] for output in outputs)
        if not torch.allclose(first, second, rtol=1e-3, atol=1e-3):  # transformers loads BERT as such a model too
            raise SettingsError(
                f"base {self.base.base}: sees the tokens that it is to predict, as an encoder does; choose a decoder, "
                "such as HuggingFaceTB/SmolLM2-135M-Instruct, or use text-classifier"
            )
        if self.context.role is Role.TRAINER and len(self.data.train):
            self._measure(self.data.train.x[0])  # refuses chats for a base without a template

    def _base_stops(self) -> frozenset[int]:
        """Return the tokens at which the base's own settings end a generation."""
        stops = self.model.generation_config.eos_token_id
        if isinstance(stops, int):
            return frozenset([stops])
        return frozenset(stops or ())

    @override
    def _prepare_export(self, model: Any) -> None:
        model.generation_config.eos_token_id = stop_ids(self.processor, self._base_stops()) or None

    @override
    def _measure(self, item: Any) -> tuple[int, bool]:
        tokens = tokens_of(self.processor, item, self._base_stops())
        has_target = any(tokens.is_learned[1 : self.max_length])  # nothing predicts the first token
        return len(tokens.ids), has_target

    @override
    def _batch(self, items: Sequence[Any]) -> dict[str, Any]:
        examples = [tokens_of(self.processor, item, self._base_stops()) for item in items]
        ids = self._padded([example.ids for example in examples], padding=self.processor.pad_token_id)
        attention_mask = self._padded([[1] * len(example.ids) for example in examples], padding=0)
        is_learned = self._padded([example.is_learned for example in examples], padding=0)
        return {"input_ids": ids, "attention_mask": attention_mask, "labels": ids.where(is_learned, IGNORED)}

    def _padded(self, rows: Iterable[Sequence[int]], padding: int) -> Any:
        """Truncate some rows to `max_length`, and pad them to one tensor of the shape ``(rows, longest)``."""
        truncated = [torch.tensor(row[: self.max_length]) for row in rows]
        return pad_sequence(truncated, batch_first=True, padding_value=padding)

    @override
    def forward(self, batch: Any) -> tuple[Any, Any]:
        """Return the logits of the learned tokens as ``(tokens, vocabulary)``, and these tokens."""
        with self._in_base_type():
            output = self.model(input_ids=batch["input_ids"], attention_mask=batch["attention_mask"], use_cache=False)
        targets = batch["labels"][:, 1:]
        is_learned = targets != IGNORED
        return output.logits[:, :-1][is_learned], targets[is_learned]

    @override
    def count(self, batch: Any) -> int:
        return int((batch["labels"][:, 1:] != IGNORED).sum())

    @override
    def __adapter__(self) -> Adapter:
        adapter = super().__adapter__()
        return replace(adapter, example_outcomes=self._example_outcomes, evaluated_rows=lambda: self._rows("test"))

    def _example_outcomes(self, batch: Any, logits: Any, targets: Any) -> tuple[Array, Array, Array]:
        """Give the local baseline the loss, accuracy and learned tokens of each text, from the result of `forward`."""
        tokens = (batch["labels"][:, 1:] != IGNORED).sum(1).cpu().numpy()
        text_of_token = np.repeat(np.arange(len(tokens)), tokens)

        def mean_by_text(by_token: Any) -> Any:
            totals = np.bincount(text_of_token, weights=by_token.cpu().numpy(), minlength=len(tokens))
            return totals / np.maximum(tokens, 1)

        target_logits = logits.gather(1, targets[:, None])[:, 0]
        losses = logits.float().logsumexp(-1) - target_logits  # the cross-entropy of each token
        return mean_by_text(losses), mean_by_text(logits.argmax(-1) == targets), tokens

    @override
    def evaluate(self, params: Params, config: EvalConfig) -> Metrics:
        """Return the means over the tokens. Among clients they are weighted by examples, as the updates are."""
        metrics = super().evaluate(params, config)
        rows = len(self._rows("test"))
        self.num_test_examples = rows
        self.evaluation_sums = {"rows": rows, "loss": metrics["loss"] * rows}
        return metrics

    @override
    def predict(self, params: Params, inputs: Iterable[Any]) -> Array:
        """Return the greedy continuation of each text, and the answer to each prompt or chat."""
        with gpu_errors("predicting on the GPU"), torch.no_grad(), self._in_base_type():
            self.load(params)
            self.model.eval()
            return np.array([self._continuation(prompt_ids(self.processor, item)) for item in inputs], dtype=object)

    def _continuation(self, prompt: list[int]) -> str:
        tokenizer = self.processor
        if not 0 < len(prompt) < self.max_positions:
            raise DataError(f"predict: a prompt has {len(prompt)} tokens; give 1 to {self.max_positions - 1}")
        ids = torch.tensor([prompt], device=self.device)
        stops = stop_ids(tokenizer, self._base_stops())
        generated = self.model.generate(
            input_ids=ids,
            attention_mask=torch.ones_like(ids),
            max_new_tokens=min(MAX_NEW_TOKENS, self.max_positions - len(prompt)),
            do_sample=False,
            num_beams=1,
            repetition_penalty=1.0,
            eos_token_id=stops or None,
            pad_token_id=tokenizer.pad_token_id,
        )
        answer = [token for token in generated[0, len(prompt) :].tolist() if token not in stops]
        text: str = tokenizer.decode(answer, skip_special_tokens=True)
        return text
