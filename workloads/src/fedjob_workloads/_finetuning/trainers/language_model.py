"""The trainer of ``language-model``."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import numpy as np
import torch
from torch.nn.utils.rnn import pad_sequence
from typing_extensions import override

from fedjob_client._gpu import named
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
    evaluation_rows = 4  # each token has a logit for every word of the vocabulary
    evaluation_sums: Mapping[str, float] | None = None
    """The sums behind the last evaluation, see `fedjob_protocol._numerics.scores`."""

    @override
    def _check_data(self) -> None:
        if self.data.num_classes is not None:
            raise DataError(
                "model language-model: learns no classes; remove data.parameters.label, or use text-classifier"
            )

    @override
    def _try_out(self) -> None:
        ids = torch.tensor([[1, 2, 3], [1, 2, 4]], device=self.device)
        first, second = self.model(input_ids=ids, attention_mask=torch.ones_like(ids)).logits[:, :2]
        if not torch.allclose(first, second, rtol=1e-3, atol=1e-3):  # transformers loads BERT as such a model too
            raise SettingsError(
                f"base {self.base.base}: sees the tokens that it is to predict, as an encoder does; choose a decoder, "
                "such as HuggingFaceTB/SmolLM2-135M-Instruct, or use text-classifier"
            )
        if self.context.role is Role.TRAINER and len(self.data.train):
            self._measure(self.data.train.x[0])  # refuses chats for a base without a template

    def _base_stops(self) -> frozenset[int]:
        stops = self.model.generation_config.eos_token_id
        return frozenset([stops] if isinstance(stops, int) else stops or ())

    @override
    def _prepare_export(self, model: Any) -> None:
        model.generation_config.eos_token_id = stop_ids(self.processor, self._base_stops()) or None

    @override
    def _measure(self, item: Any) -> tuple[int, bool]:
        tokens = tokens_of(self.processor, item, self._base_stops())
        return len(tokens.ids), any(tokens.is_learned[1 : self.max_length])

    @override
    def _batch(self, items: Sequence[Any]) -> dict[str, Any]:
        found = [tokens_of(self.processor, item, self._base_stops()) for item in items]

        def padded(rows: Iterable[Sequence[int]], value: int) -> Any:
            cut = [torch.tensor(row[: self.max_length]) for row in rows]
            return pad_sequence(cut, batch_first=True, padding_value=value)

        ids = padded((each.ids for each in found), self.processor.pad_token_id)
        return {
            "input_ids": ids,
            "attention_mask": padded(([1] * len(each.ids) for each in found), 0),
            "labels": ids.where(padded((each.is_learned for each in found), 0), IGNORED),
        }

    @override
    def forward(self, batch: Any) -> tuple[Any, Any]:
        logits = self.model(
            input_ids=batch["input_ids"], attention_mask=batch["attention_mask"], use_cache=False
        ).logits
        targets = batch["labels"][:, 1:]
        return logits[:, :-1][targets != IGNORED], targets[targets != IGNORED]

    @override
    def count(self, batch: Any) -> int:
        return int((batch["labels"][:, 1:] != IGNORED).sum())

    @override
    def evaluate(self, params: Params, config: EvalConfig) -> Metrics:
        """Return the means over the tokens. Among clients they are weighted by examples, as the updates are."""
        metrics = super().evaluate(params, config)
        self.num_test_examples = rows = len(self._rows("test"))
        self.evaluation_sums = {"rows": rows, "loss": metrics["loss"] * rows}
        return metrics

    @override
    def predict(self, params: Params, inputs: Iterable[Any]) -> Array:
        """Return the greedy continuation of each text, and the answer to each prompt or chat."""
        with named("predicting on the GPU"), torch.no_grad():
            self.load(params)
            self.model.eval()
            return np.array([self._continued(prompt_ids(self.processor, item)) for item in inputs], dtype=object)

    def _continued(self, prompt: list[int]) -> str:
        tokenizer = self.processor
        if not 0 < len(prompt) < self.max_positions:
            raise DataError(f"predict: a prompt has {len(prompt)} tokens; give 1 to {self.max_positions - 1}")
        ids = torch.tensor([prompt], device=self.device)
        stops = stop_ids(tokenizer, self._base_stops())
        found = self.model.generate(
            input_ids=ids,
            attention_mask=torch.ones_like(ids),
            max_new_tokens=min(MAX_NEW_TOKENS, self.max_positions - len(prompt)),
            do_sample=False,
            num_beams=1,
            repetition_penalty=1.0,
            eos_token_id=stops or None,
            pad_token_id=tokenizer.pad_token_id,
        )
        answer = [token for token in found[0, len(prompt) :].tolist() if token not in stops]
        text: str = tokenizer.decode(answer, skip_special_tokens=True)
        return text
