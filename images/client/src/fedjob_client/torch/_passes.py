"""The loaders of the epochs of one training, for the default loop of a `TorchTrainer`.

If ``training.localSteps`` ends a round within a pass over the data, the next round continues that pass. Its order and
the place in it follow from the job's round, so a client needs no state for them.
"""

import copy
import math
from collections.abc import Iterable, Iterator
from itertools import chain, islice, repeat
from typing import Any

import torch
from torch.utils.data import DataLoader, IterableDataset

from fedjob_client._adapter import adapter_of
from fedjob_client.randomness import privacy_source, seed_training
from fedjob_client.trainer import TrainConfig


class Passes:
    """Yields a loader for each epoch that a training may need."""

    def __init__(self, trainer: Any, config: TrainConfig) -> None:
        self._trainer = trainer
        self._config = config
        self.loader = self._made(config.seed)
        """The loader of a whole epoch."""
        self.examples: int | None = None
        """With ``localSteps``: the examples of a whole epoch, which are the weight of the update."""
        self._steps = 0
        if config.local_steps:
            self._measure()

    def __iter__(self) -> Iterator[Any]:
        config = self._config
        if not config.local_steps:
            return repeat(self.loader, config.epochs)
        # Privacy may rest on a secret order, which cannot be drawn again.
        if not config.cuts_passes(self._steps) or privacy_source():
            return repeat(self.loader, config.local_steps if self._steps else 1)
        # Each epoch has a step, except for a first one whose only batch BatchNorm refuses.
        return map(self._rest, range(config.local_steps + 1))

    def _made(self, seed: int) -> Any:
        return self._trainer.make_loader("train", self._config.batch_size, torch.Generator().manual_seed(seed))

    def _measure(self) -> None:
        """Count the examples and the steps of an epoch; by reading it, if the loader does not tell them."""
        self.examples = adapter_of(self._trainer).epoch_size(self.loader)
        if self.examples is None:
            counts = []
            for batch in self.loader:
                self._config.check_cancelled()
                counts.append(self._trainer.count(batch))
            self.examples = sum(counts)
            batches = len(counts)
            seed_training(self._config.seed)
            self.loader = self._made(self._config.seed)
        else:
            batches = len(self.loader)
        self._steps = math.ceil(batches / (self._config.gradient_accumulation or 1))

    def _rest(self, epoch: int) -> Iterable[Any]:
        """Return the batches of a pass that no earlier round has had."""
        config = self._config
        done = 0 if epoch else config.steps_before(self._steps) * (config.gradient_accumulation or 1)
        seed = config.order_seed(self._steps, epoch)
        seed_training(seed)  # a loader may shuffle with the global generators
        loader = self._made(seed)
        _seed_generators(loader, seed)
        is_plain = getattr(type(loader), "__iter__", None) is DataLoader.__iter__
        rest: Iterable[Any]
        if is_plain and loader.batch_sampler is not None and not isinstance(loader.dataset, IterableDataset):
            rest = copy.copy(loader)  # a copy can skip the earlier batches without loading them
            torch.empty((), dtype=torch.int64).random_(generator=loader.generator)  # the loader draws this first
            vars(rest)["batch_sampler"] = list(islice(loader.batch_sampler, done, None))  # it refuses an assignment
            _seed_generators(loader, config.seed + epoch)  # the loader's workers take their seeds from these
        else:
            batches = islice(loader, done, None)
            rest = chain(list(islice(batches, 1)), batches)  # the first batch makes it draw its order
        seed_training(config.seed + epoch)
        return rest


def _seed_generators(loader: Any, seed: int) -> None:
    """Seed a loader's own generators, since a trainer may keep the loader."""
    batches = getattr(loader, "batch_sampler", None)
    for part in (loader, batches, getattr(batches, "sampler", None), getattr(loader, "sampler", None)):
        if isinstance(generator := getattr(part, "generator", None), torch.Generator):
            generator.manual_seed(seed)
