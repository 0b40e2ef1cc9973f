"""Train a `TorchTrainer` with differential privacy for records.

`train_torch` replaces the trainer's own loop, and keeps its module, loss, data set and optimizer. The mechanism draws
the batches and adds the noise; this module gives it the sum of the examples' clipped gradients. The method was found by
experiments on synthetic examples before the first training.

The denominator of a loss with class weights is secret. So the method has a *guess* for each denominator, and the
examples' weights are appended to their gradients, to improve it under the same noise.
"""

import copy
import logging
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence, Sized
from contextlib import AbstractContextManager
from functools import partial
from typing import Any, Final

import numpy as np
import torch
from torch.utils.data import DataLoader, IterableDataset, RandomSampler, SequentialSampler

from fedjob_client._differential.comparison import Method
from fedjob_client._differential.denominators import SHARE, Denominators
from fedjob_client._differential.errors import UnsupportedError
from fedjob_client._differential.failures import attempt
from fedjob_client._differential.gradients import Gradients, Objective, layout, single, trainable, vectorized
from fedjob_client._differential.mechanism import Mechanism, clipping_factors, warn_of_clipping
from fedjob_client.randomness import mark_private
from fedjob_client.torch._tensors import Fingerprint, fingerprint
from fedjob_client.torch._trainer import TorchTrainer
from fedjob_client.trainer import Array, Metrics, Params, TrainConfig, Update

MAX_VALUES: Final = 1 << 24
"""Values of the gradients that are in memory at a time, unless one example has more."""
FREE_BYTES_PER_VALUE: Final = 128
"""A GPU takes more values if it has this much free memory for each. One needs up to 24 bytes, with its copies."""
MAX_ROWS: Final = 256

_log = logging.getLogger(__name__)


def refusal(trainer: TorchTrainer, problem: str) -> UnsupportedError:
    """Return the error for a trainer that noise cannot protect."""
    return UnsupportedError(f"privacy.differential: with unit Record, {type(trainer).__name__} is refused: {problem}")


def uncompiled() -> AbstractContextManager[Any]:
    """Return a context in which compiled modules run as plain Python, so that their operations can be intercepted."""
    stance: AbstractContextManager[Any] = torch.compiler.set_stance("force_eager")
    return stance


class Examples:
    """The training examples of a trainer by their number, and their gradients.

    Args:
        trainer: The trainer.
        method: The result of its checks. Without it, each example has the trainer's loss for a batch of one.
        batch_size: Expected size of a batch.

    Raises:
        UnsupportedError: Its loader chooses the examples itself.
    """

    def __init__(self, trainer: TorchTrainer, method: Method | None = None, batch_size: int = 1) -> None:
        self._trainer = trainer
        self._method = method or Method()
        self._batch_size = batch_size
        self.parameters = trainable(trainer)
        self.size = sum(item.numel() for item in self.parameters)
        self._rows_at_once = _rows_at_once(trainer.device, self.size)
        self.has_failures = False
        self.loader: Any = None
        self._denominators = self._method.denominators.setdefault(
            trainer.context.index, Denominators(self._method.guesses)
        )
        self.count = 0
        if trainer.num_examples == 0:  # such a loader cannot be created
            return
        loader = trainer.make_loader("train", 1, torch.Generator())  # only for its data set and collate_fn
        self.loader = loader
        if not (
            isinstance(loader, DataLoader)
            and isinstance(loader.dataset, Sized)
            and not isinstance(loader.dataset, IterableDataset)
            and type(loader.sampler) in {RandomSampler, SequentialSampler}
            and loader.batch_size is not None
        ):
            problem = "fedjob has to draw the batches; return DataLoader(dataset, batch_size) from make_loader"
            raise refusal(trainer, f"{problem}, with a data set that has a length, and without a sampler")
        self.count = len(loader.dataset)
        self._batch_size = min(batch_size, self.count)

    def batch(self, row: int) -> Any:
        """Return an example as a batch of its own."""
        return self.loader.collate_fn([self.loader.dataset[row]])

    def clipped_sum(self, rows: Array, limit: float) -> Array:
        """Return the sum of some examples' gradients, each clipped to ``limit``, followed by that of their weights."""
        # The gradients stay on their device. The mechanism's bound on rounding needs float64, but no fixed order.
        gradient_sum = self.parameters[0].new_zeros(self.size, dtype=torch.float64)
        weight_sum = np.zeros(len(self._method.guesses))
        for begin in range(0, len(rows), self._rows_at_once):
            for values, weights in self._usable(rows[begin : begin + self._rows_at_once].tolist()):
                encoded = self._denominators.encoded(weights.cpu().double().numpy())
                squares = (torch.linalg.vector_norm(values, dim=1).cpu().numpy() / self._scale) ** 2
                # The weights use up a part of the squared limit, and the gradient is clipped to the rest.
                share_left = 1 - (encoded**2).sum(axis=1)
                factors = clipping_factors(squares / share_left, limit) / self._scale
                values.nan_to_num_(nan=0.0, posinf=0.0, neginf=0.0)  # their factor is 0, but 0 times NaN is NaN
                gradient_sum += values.new_tensor(factors) @ values
                weight_sum += limit * encoded.sum(axis=0)
        return np.concatenate([gradient_sum.cpu().numpy(), weight_sum])

    def noisy_gradients(self, begin: Callable[[int], Mechanism]) -> Iterator[Array]:
        """Charge a training to the privacy budget by calling ``begin``, and yield the gradient of each step."""
        self._check_machine()
        smallest_guess = min(self._method.guesses, default=1)
        has_unequal_class_weights = smallest_guess < 1
        if has_unequal_class_weights:
            warn_of_clipping(1 / smallest_guess)
        mechanism = begin(self.count)
        for mean in mechanism.gradients(self.clipped_sum):
            self._check_machine()
            mean_weights = mean[self.size :] / mechanism.clip_norm
            self._denominators.add(mean_weights, mechanism.variance(SHARE))
            yield mean[: self.size] * self._scale

    @property
    def _objective(self) -> Objective:
        estimates = self._denominators.estimates()
        return Objective(reduction=self._method.reduction, batch_size=self._batch_size, denominators=estimates)

    @property
    def _scale(self) -> float:
        """From 1 for a loss that is a mean, to the batch size for a sum.

        Gradients are divided by it before clipping, and multiplied after the noise, so that ``clipNorm`` limits one
        term of a sum.
        """
        return 1 + (self._batch_size - 1) * self._method.growth

    def _check_machine(self) -> None:
        """Run a made-up example, so that an error that no real example has caused fails the training.

        It runs in every step. If it ran only after an error, its failure would tell that an example had one.
        """
        if self.count and (examples := list(self._method.examples[:1])):
            single(self._trainer, self._objective, self.loader.collate_fn(copy.deepcopy(examples)))

    def _usable(self, rows: Sequence[int]) -> Iterator[Gradients]:
        """Yield the gradients of the examples that raise no error. Failing would reveal that another is present."""
        batches_by_shape = defaultdict(list)
        for batch in map(partial(attempt, self.batch), rows):
            if isinstance(batch, Exception):
                self.has_failures = True
            else:
                batches_by_shape[layout(batch)].append(batch)
        for batches in batches_by_shape.values():
            yield from self._computed(self._objective, batches)

    def _computed(self, objective: Objective, batches: Sequence[Any]) -> Iterator[Gradients]:
        """Yield the gradients with vmap; if that fails, of each half, down to single backward passes."""
        gradients = attempt(vectorized, self._trainer, objective, batches) if self._method.is_vectorized else None
        if isinstance(gradients, Gradients):
            yield gradients
        elif len(batches) > 1:  # with vmap again, so that one example does not choose the method of the others
            del gradients  # its traceback holds the tensors
            for half in (batches[::2], batches[1::2]):
                yield from self._computed(objective, half)
        elif isinstance(gradients := attempt(single, self._trainer, objective, batches[0]), Gradients):
            yield gradients
        else:
            self.has_failures = True


def _rows_at_once(device: Any, size: int) -> int:
    """Return the number of examples whose gradients, of ``size`` values each, are computed together."""
    values = MAX_VALUES
    if device.type == "cuda":
        free_bytes, _ = torch.cuda.mem_get_info(device)
        values = max(values, free_bytes // FREE_BYTES_PER_VALUE)
    return min(max(values // max(size, 1), 1), MAX_ROWS)


def fixed_tensors(model: Any) -> dict[str, Fingerprint]:
    """Return the fingerprints of the tensors that get no noisy gradient."""
    tensors = (*model.named_buffers(), *model.named_parameters())
    return {name: fingerprint(value) for name, value in tensors if not value.requires_grad}


def check_unchanged(trainer: TorchTrainer, before: Mapping[str, Fingerprint]) -> None:
    """Refuse a trainer whose passes have changed one of the `fixed_tensors`."""
    if fixed_tensors(trainer.model) != before:
        raise refusal(trainer, "training changes a buffer or a frozen parameter, which gets no noise; remove that")


def train_torch(
    trainer: TorchTrainer, method: Method, params: Params, config: TrainConfig, begin: Callable[[int], Mechanism]
) -> Update:
    """Train a module. ``begin`` charges the training for a number of examples, once the settings are checked."""

    def fit(config: TrainConfig) -> tuple[int, Metrics]:
        examples = Examples(trainer, method, config.batch_size)
        before = fixed_tensors(trainer.model)
        optimizer = trainer.make_optimizer(examples.parameters, config)
        sizes = [item.numel() for item in examples.parameters]
        with uncompiled(), np.errstate(invalid="ignore", over="ignore"):
            for gradient in examples.noisy_gradients(begin):
                for parameter, part in zip(examples.parameters, torch.from_numpy(gradient).split(sizes), strict=True):
                    parameter.grad = part.reshape(parameter.shape).to(parameter)
                optimizer.step()
        if examples.has_failures:
            _log.warning("round %d: examples that raised an error have counted as zero", config.round)
        check_unchanged(trainer, before)
        return examples.count, {}

    # Make the seeds secret. With a known seed, one example would shift the dropout of all later ones.
    mark_private("privacy.differential")
    return trainer.train_with(fit, params, config)
