"""Find a way to compute per-example gradients whose mean is the gradient of their batch, or refuse the trainer.

Differential privacy for records clips each example's gradient, but a user's `TorchTrainer` defines only the loss of a
batch. That may be a mean, a sum or a weighted mean. Before the first training, `GradientCheck.method` tries each
reading, an `Objective`, on synthetic examples, and keeps the one that reproduces an ordinary backward pass.
"""

import copy
import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import product
from typing import Any, Final

import torch
from torch.utils.data import default_collate
from typing_extensions import override

from fedjob_client._differential.denominators import Denominators, WeightedMeans, first_guess
from fedjob_client._differential.failures import attempt
from fedjob_client._differential.gradients import Objective, Reduction, layout, leaves, single, trainable, vectorized
from fedjob_client._differential.synthetic import RANGES, Filler, with_other_targets
from fedjob_client.data.dataset import seed_everything
from fedjob_client.errors import TrainerError
from fedjob_client.torch._batches import on_device
from fedjob_client.torch._internals import TorchDispatchMode
from fedjob_client.torch._tensors import Fingerprint, fingerprint
from fedjob_client.torch._trainer import TorchTrainer

EXACT: Final = 1e-5
"""Relative error at which the search for a better objective ends."""
TOLERANCE: Final = 2e-3
HALF_TOLERANCE: Final = 5e-2
"""The tolerance for passes with 16 bits."""
COUPLED: Final = (
    "an example's gradient depends on the others in its batch, so the training would follow another loss. Make the "
    "loss a mean or a sum over the examples, plus penalties: remove pairs of examples and statistics over the batch, "
    "divide by a constant instead of a sum of weights or masks, pad to a fixed length, and draw random numbers with "
    "PyTorch"
)
FAILS: Final = (
    "it fails on made-up examples, with the error in the client's log. It has to accept a batch of one example; if it "
    "needs certain values, return some examples from its method make_up_examples"
)
REMEMBERS: Final = "an example's gradient depends on the passes before it; keep nothing from one batch to the next"


class MismatchError(Exception):
    """No gradients by example give the trainer's own. The message has the remedy."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Method:
    """The way to compute a trainer's gradients. It follows from made-up examples alone."""

    reduction: Reduction = Reduction.MEAN
    growth: float = 0.0
    """Roughly the share of an example's gradient that grows with the batch size: 0 for a mean, 1 for a sum."""
    guesses: tuple[float, ...] = ()
    """The first guess of the mean target weight, for each weighted mean in the loss."""
    is_vectorized: bool = False
    examples: Sequence[Any] = ()
    """Synthetic examples that the trainer accepts."""
    denominators: dict[int, Denominators] = field(default_factory=dict)
    """Each client's estimates of those mean weights. They improve from round to round."""


class NoChance(TorchDispatchMode):  # type: ignore[misc, unused-ignore]
    """Replaces random numbers by constants, so that dropout treats an example alike in any batch.

    Evaluation mode would also hide the code that only a training runs.
    """

    tolerance = TOLERANCE

    @override
    def __torch_dispatch__(
        self, func: Any, types: Any, args: Sequence[Any] = (), kwargs: Mapping[str, Any] | None = None
    ) -> Any:
        named = dict(kwargs or {})
        name = func.overloadpacket.__name__.rstrip("_").removesuffix("_like")  # normal_ is normal, rand_like is rand
        if name == "native_dropout":
            inputs, probability, *_ = args
            return inputs / (1 - probability), torch.ones_like(inputs, dtype=torch.bool)  # a mask that keeps all
        if torch.Tag.nondeterministic_seeded in func.tags:  # as the dropout in attention and recurrent layers
            names = [item.name for item in func._schema.arguments]  # noqa: SLF001 - PyTorch has no other way
            args = [0.0 if key in {"dropout", "dropout_p"} else item for key, item in zip(names, args, strict=False)]
        result = func(*args, **named)
        if name == "bernoulli":
            result.fill_(1)
        elif name in {"rand", "randn", "uniform", "normal", "exponential"}:
            result.fill_(0.5)
        elif name == "randint":
            upper_bound = [item for item in args if isinstance(item, int)][-1]
            result.fill_(upper_bound - 1)
        elif name == "rrelu_with_noise":
            random_slopes = args[1]
            random_slopes.fill_(1)
            result.clamp_(min=0)
        if getattr(result, "dtype", None) in (torch.float16, torch.bfloat16):
            self.tolerance = HALF_TOLERANCE
        return result


class GradientCheck:
    """Experiments on a trainer that is thrown away afterwards."""

    def __init__(self, trainer: TorchTrainer, loader: Any) -> None:
        self._trainer = trainer
        self._loader = loader
        self._no_chance = NoChance()
        trainer.model.train()
        generator = torch.Generator().manual_seed(0)
        for parameter in trainable(trainer):
            if not parameter.any():  # a layer of zeros hides the gradients of those before it
                parameter.data.add_(0.02 * torch.randn(parameter.shape, generator=generator).to(parameter))

    def method(self) -> Method:
        """Return the fastest method that is right.

        Raises:
            MismatchError: There is none, or the trainer fails on made-up examples, which is then the cause.
        """
        batches = self._batches()
        examples = batches[0].examples
        # The first example must have the same gradient before and after a pass over the others.
        first = self.gradient(examples[:1])
        self.gradient(examples[1:])
        if relative_error(self.gradient(examples[:1]), first) > self._no_chance.tolerance:
            raise MismatchError(REMEMBERS)
        method = self._best(batches)
        objective = Objective(reduction=method.reduction, batch_size=len(examples), denominators=method.guesses)
        method = replace(method, examples=examples, growth=self._growth(objective, examples))
        outcome = attempt(self._can_vectorize, objective, examples)
        return replace(method, is_vectorized=outcome is True)  # an exception means no

    def gradient(self, examples: Sequence[Any], objective: Objective | None = None) -> Any:
        """Return autograd's gradient of a batch, by default of the trainer's own loss."""
        with self._no_chance:
            gradients = single(self._trainer, objective or Objective(), self._collated(examples))
            return gradients.values[0]  # the batch is one row

    def _collated(self, examples: Sequence[Any]) -> Any:
        seed_everything(0)
        return self._loader.collate_fn(copy.deepcopy(list(examples)))

    def _batches(self) -> "list[_ObservedBatch]":
        """Return the first made-up batch that the trainer accepts, and its variants with other targets."""
        errors = []
        for make in self._sources():
            batch = attempt(lambda source: self._observed(source()), make)
            if isinstance(batch, Exception):
                errors.append(batch)
            elif self._trainer.device.type == "cpu":
                return [batch, *self._variants(batch.examples)]
            else:  # a target out of range would make a GPU unusable for this process
                return [batch]
        raise MismatchError(FAILS) from errors[-1]

    def _variants(self, examples: list[Any]) -> "Iterator[_ObservedBatch]":
        """Yield the batch with other classes or padding as each example's last value, which is usually its target."""
        usual = self._targets(examples)
        for others in with_other_targets(examples):
            are_targets_unchanged = attempt(self._targets, others) == usual
            if are_targets_unchanged:  # the last value is no target, but a length or a mask
                return
            if isinstance(batch := attempt(self._observed, others), _ObservedBatch):
                yield batch

    def _targets(self, examples: list[Any]) -> list[Fingerprint]:
        _, targets = self._trainer.forward(on_device(self._trainer.device, self._collated(examples)))
        return [fingerprint(item) for item in leaves(targets) if torch.is_tensor(item)]

    def _sources(self) -> Iterator[Callable[[], list[Any]]]:
        """Yield functions that make up a batch: the trainer's own, or else ours, with ever fewer different values."""
        if declared := list(self._trainer.make_up_examples()):
            if len(declared) < 3:
                raise MismatchError(
                    f"make_up_examples returned {len(declared)} examples; return at least 3 that differ"
                )
            yield declared.copy
            return
        template = self._template()
        # The default function stacks the examples, so their shapes are equal, and no secret.
        raggedness = (False,) if self._loader.collate_fn is default_collate else (True, False)
        # A wrong index would make a GPU unusable for this process, so there integers are only 0 and 1.
        integer_ranges = RANGES if self._trainer.device.type == "cpu" else (range(2),)
        for is_ragged in raggedness:
            for numbers in integer_ranges:
                yield partial(Filler(numbers=numbers, is_ragged=is_ragged).examples, template)

    def _template(self) -> Any:
        """Return the first example that can be read, for its types and shapes."""
        dataset = self._loader.dataset
        example = None
        for row in range(len(dataset)):
            example = attempt(dataset.__getitem__, row)
            if example is not None and not isinstance(example, Exception):
                return example
        raise TrainerError("privacy.differential: no example of make_loader's data set can be read") from example

    def _observed(self, examples: list[Any]) -> "_ObservedBatch":
        """Run a batch through the trainer, and note its gradient and the denominators in its loss."""
        with WeightedMeans() as means:
            gradient = self.gradient(examples)
        if not gradient.isfinite().all():
            raise FloatingPointError("the gradient is not finite")
        self.gradient(examples[:1])  # a batch of one has to work too
        weights = [float(weight) or 1.0 for weight in means.weights]  # 0, if all targets are ignored, cannot divide
        guesses = tuple(map(first_guess, means.class_weights))
        return _ObservedBatch(examples, gradient, weights, guesses)

    def _best(self, batches: "Sequence[_ObservedBatch]") -> Method:
        """Try each reduction, with and without replacing the denominators; return the one with the least error."""
        best = Method()
        least_error = math.inf
        first_guesses = batches[0].guesses
        guess_options = [first_guesses, ()] if first_guesses else [first_guesses]
        for reduction, guesses in product(Reduction, guess_options):
            method = Method(reduction=reduction, guesses=guesses)
            error = max(self._error(method, batch) for batch in batches)
            if error < least_error / 4:  # a later method has to be better by more than rounding
                best = method
                least_error = error
            if least_error <= EXACT:
                break
        if least_error > self._no_chance.tolerance:
            raise MismatchError(COUPLED)
        return best

    def _error(self, method: Method, batch: "_ObservedBatch") -> float:
        count = len(batch.examples)
        denominators = batch.weights[: len(method.guesses)]
        objective = Objective(reduction=method.reduction, batch_size=count, denominators=denominators)
        total = torch.zeros_like(batch.gradient)
        for example in batch.examples:
            gradient = attempt(self.gradient, [example], objective)
            if not isinstance(gradient, Exception) and gradient.isfinite().all():  # else 0, as in a training
                total += gradient
        return relative_error(total / count, batch.gradient)

    def _growth(self, objective: Objective, examples: Sequence[Any]) -> float:
        """Return `Method.growth`: how much a gradient changes from batch size 1 to 2, rounded to a power of 4."""
        if objective.reduction is Reduction.MEAN:
            return 0.0
        once, twice = (self.gradient(examples[1:2], replace(objective, batch_size=size)) for size in (1, 2))
        share = min(relative_error(twice, once), 1.0)
        return 4.0 ** round(math.log(share, 4)) if share else 1.0

    def _can_vectorize(self, objective: Objective, examples: Sequence[Any]) -> bool:
        have_different_shapes = len({layout(self._collated([example])) for example in examples}) > 1
        if have_different_shapes:  # they cannot be stacked, so vmap would get one at a time
            return False
        pair = examples[1:3]
        expected = torch.stack([self.gradient([example], objective) for example in pair])
        with self._no_chance:
            actual = vectorized(self._trainer, objective, [self._collated([example]) for example in pair])
        return relative_error(actual.values, expected) <= self._no_chance.tolerance


@dataclass(frozen=True, slots=True)
class _ObservedBatch:
    examples: list[Any]
    gradient: Any
    weights: list[float]
    """The true denominators."""
    guesses: tuple[float, ...]


def relative_error(actual: Any, expected: Any) -> float:
    """Return the distance of two gradients, as a share of the second one."""
    if actual.shape != expected.shape:
        return math.inf
    actual = actual.nan_to_num(nan=0.0, posinf=0.0, neginf=0.0)
    expected = expected.nan_to_num(nan=0.0, posinf=0.0, neginf=0.0)
    return float((actual - expected).norm() / expected.norm().clamp(min=1e-30))
