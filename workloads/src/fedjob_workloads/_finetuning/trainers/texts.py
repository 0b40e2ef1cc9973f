"""The part that both trainers for texts share: the tokenizer, and the limit on the tokens of an example.

The limit is the job's ``maxLength``, or that of the base, and longer examples are truncated. An example is *usable* if
something is left to learn, which fails if its prompt alone fills the limit. Before a client first trains or evaluates,
it measures its examples, leaves out the others, and reports the share that it truncates.
"""

import logging
from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

import transformers
from typing_extensions import override

from fedjob_client.errors import DataError, RefusedError, SettingsError
from fedjob_client.trainer import ClientContext, EvalConfig, Metrics, Params, TrainConfig, Update
from fedjob_workloads._finetuning.declaration import TextModelParameters
from fedjob_workloads._finetuning.trainers.bases import PinnedBase
from fedjob_workloads._finetuning.trainers.libraries import require_sentencepiece
from fedjob_workloads._finetuning.trainers.pretrained import NO_REMOTE_CODE, PretrainedTrainer, SplitName

DEFAULT_MAX_LENGTH: Final = 1024
TRUNCATED: Final = "truncated"
"""The metric with the share of examples that were cut."""
_OFFSET_POSITIONS: Final = ("roberta", "camembert", "mpnet", "longformer", "xmod")
"""Types of models whose first two positions are reserved for padding."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Lengths:
    usable: Sequence[int]
    """Positions of the examples that have something to learn within the limit."""
    truncated_share: float


class TextTrainer(PretrainedTrainer, ABC):
    """Base of the trainers of ``text-classifier`` and ``language-model``."""

    def __init__(self, context: ClientContext, base: PinnedBase, settings: TextModelParameters) -> None:
        self._wanted_length = settings.max_length
        self._lengths: dict[SplitName, _Lengths] = {}
        super().__init__(context, base, settings)

    @abstractmethod
    def _measure(self, item: Any) -> tuple[int, bool]:
        """Return the number of an example's tokens before it is truncated, and whether it is usable after that."""

    @override
    def _load_processor(self, folder: Path, config: Any) -> Any:
        try:
            tokenizer = transformers.AutoTokenizer.from_pretrained(folder, **NO_REMOTE_CODE)
        except (ValueError, ImportError):
            has_only_sentencepiece = any(folder.glob("*.model")) and not (folder / "tokenizer.json").exists()
            if has_only_sentencepiece:
                require_sentencepiece(self.base.base)  # raises a clearer error if that library is the cause
            raise
        self.max_positions = _max_positions(config, tokenizer)
        self.max_length = self._wanted_length or min(self.max_positions, DEFAULT_MAX_LENGTH)
        if self.max_length > self.max_positions:
            raise SettingsError(
                f"model.parameters.maxLength: {self.max_length} is more than the {self.max_positions} tokens that "
                f"{self.base.base} takes; lower it"
            )
        # A new token for padding would need a new embedding. Any existing one serves, as the attention mask hides it.
        if tokenizer.pad_token is None or tokenizer.pad_token_id >= config.get_text_config().vocab_size:
            tokenizer.pad_token = tokenizer.eos_token or tokenizer.unk_token
        if tokenizer.pad_token is None:
            raise SettingsError(f"base {self.base.base}: its tokenizer has no token to pad with; choose another base")
        return tokenizer

    @override
    def _rows(self, split: SplitName) -> Sequence[int]:
        return self._measured(split).usable

    def _measured(self, split: SplitName) -> _Lengths:
        if split not in self._lengths:
            key = ("lengths of texts", self.context.index, split)
            self._lengths[split] = self.context.once(key, lambda: self._measure_all(split))
        return self._lengths[split]

    def _measure_all(self, split: SplitName) -> _Lengths:
        """Find the usable examples, and refuse or warn if the limit loses some."""
        measurements = [self._measure(item) for item in getattr(self.data, split).x]
        total = len(measurements)
        usable = [row for row, (_, is_usable) in enumerate(measurements) if is_usable]
        truncated = sum(length > self.max_length for length, _ in measurements)
        limit_excludes_some = any(length > self.max_length and not is_usable for length, is_usable in measurements)

        kind = "training" if split == "train" else "held-out"
        limit = f"{self.max_length} tokens"
        # The job chooses the limit, and could use it to single out the few examples with the shortest prompts.
        disclosure = self.context.disclosure
        if limit_excludes_some and disclosure and not disclosure.allow_small_groups:
            raise RefusedError(
                f"statistics.allowSmallGroups: some examples have no answer in their first {limit}, so the limit "
                "would choose among the site's examples; raise model.parameters.maxLength, or shorten their prompts"
            )
        if total and not usable:
            raise DataError(
                f"none of the {kind} examples has an answer or a text within its first {limit}; raise "
                "model.parameters.maxLength, or check that each chat has a turn of the assistant"
            )
        if truncated:
            _log.warning(
                "cutting %d of %d %s texts after %s (model.parameters.maxLength)", truncated, total, kind, limit
            )
        if lost := total - len(usable):
            _log.warning("leaving out %d %s examples with nothing to learn in their first %s", lost, kind, limit)
        return _Lengths(usable=usable, truncated_share=truncated / max(total, 1))

    @override
    def train(self, params: Params, config: TrainConfig) -> Update:
        """Train, and weight the update by examples, also if a batch counts its tokens."""
        update = super().train(params, config)
        lengths = self._measured("train")
        if not update.num_examples:
            return update
        metrics = {**update.metrics, TRUNCATED: lengths.truncated_share}
        return replace(update, num_examples=len(lengths.usable), metrics=metrics)

    @override
    def evaluate(self, params: Params, config: EvalConfig) -> Metrics:
        return {**super().evaluate(params, config), TRUNCATED: self._measured("test").truncated_share}


def _max_positions(config: Any, tokenizer: Any) -> int:
    """Return the most tokens that a base takes, or a huge number if neither it nor its tokenizer states a limit."""
    positions = getattr(config.get_text_config(), "max_position_embeddings", None) or 0
    if positions <= 0:
        return int(tokenizer.model_max_length)
    if any(name in config.model_type for name in _OFFSET_POSITIONS):
        return int(positions) - 2
    return int(positions)
