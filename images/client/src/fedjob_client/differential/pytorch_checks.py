"""Refuse a `TorchTrainer` in which one example can do more than add its own clipped gradient.

The experiments find common mistakes. They prove nothing: the trainer is the site's own code.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any, Final

import torch
from opacus.validators import ModuleValidator  # type: ignore[import-not-found, unused-ignore]
from torch.nn.modules.batchnorm import _BatchNorm
from torch.nn.modules.dropout import _DropoutNd

from fedjob_client.data.dataset import Dataset, seed_everything
from fedjob_client.differential.pytorch import Examples, check_unchanged, fixed_tensors, refusal
from fedjob_client.errors import ClientError, DataError, TrainerError, one_line
from fedjob_client.randomness import seed_training
from fedjob_client.torch.tensors import Fingerprint, fingerprint, tensors_of
from fedjob_client.torch.trainer import TorchTrainer, reproducible
from fedjob_client.trainer import ClientContext

PROBED: Final = 4
"""Examples in an experiment."""
SAME_SHAPE: Final = 1e-6
"""Share by which equal computations may differ, as on a GPU."""
OTHER_SHAPE: Final = 1e-3
"""The same if the examples of a batch may be padded to another length."""


def check_module(trainer: TorchTrainer) -> None:
    """Refuse layers that mix examples or remember them."""
    for name, layer in trainer.model.named_modules(prefix="model"):
        if isinstance(layer, _BatchNorm):
            raise refusal(trainer, f"{name} is a BatchNorm, which mixes the examples; use GroupNorm or LayerNorm")
        if isinstance(layer, torch.nn.Embedding | torch.nn.EmbeddingBag) and layer.max_norm is not None:
            raise refusal(trainer, f"{name} has max_norm, which changes the rows that examples use; remove it")
        validate = ModuleValidator.VALIDATORS.get(type(layer))
        if validate and any(item.requires_grad for item in layer.parameters()) and validate(layer):
            remedy = "replace it in make_model, with opacus.validators.ModuleValidator.fix"
            raise refusal(trainer, f"Opacus does not support {name}, a {type(layer).__name__}; {remedy}")
    trained = [item for item in trainer.model.parameters() if item.requires_grad]
    if not trained or any(item.is_complex() for item in trained):
        raise refusal(trainer, "it needs trainable parameters, and none may be complex")


@dataclass(frozen=True, slots=True, kw_only=True)
class _Seen:
    """What a new trainer makes of some data."""

    tensors: dict[str, Fingerprint]
    gradients: list[Any]
    """Of the first examples, each in a batch of its own."""

    def difference(self, other: "_Seen") -> str | None:
        """Return what differs beyond the gradient of one example."""
        if self.tensors != other.tensors:
            return "its initial model depends on the examples, and gets no noise; use constants in make_model"
        pairs = zip(self.gradients, other.gradients, strict=False)
        if sum(not _are_close(*pair, SAME_SHAPE) for pair in pairs) > 1:
            remedy = "replace statistics of the data, such as means for scaling or class weights, by constants"
            return f"one example changes the gradients of others; {remedy}"
        return None


def check_independence(context: ClientContext, make: Callable[[ClientContext], TorchTrainer]) -> None:
    """Experiment on new trainers: with other examples in a batch, and with another last example in the data set."""
    try:
        with reproducible():
            _experiment(context, make)
    except ClientError:
        raise
    except Exception as error:
        raise TrainerError(f"computing the gradient of each example failed: {one_line(error)}") from error
    finally:
        seed_training(context.seed)  # secret again, since Opacus is imported


def _experiment(context: ClientContext, make: Callable[[ClientContext], TorchTrainer]) -> None:
    trainer = make(context)
    seen = _observe(trainer, in_batches=True)
    if (changed := _with_other_example(context)) is None:
        return
    problem = seen.difference(_observe(make(replace(context, dataset=changed, column_order=None))))
    # A trainer with generators of its own differs from itself.
    if problem and not seen.difference(_observe(make(context))):
        raise refusal(trainer, problem)


def _observe(trainer: TorchTrainer, *, in_batches: bool = False) -> _Seen:
    model = trainer.model
    tensors = {name: fingerprint(value) for name, value in tensors_of(model).items()}
    model.train()
    for layer in model.modules():
        if isinstance(layer, _DropoutNd):
            layer.eval()
    examples, before = Examples(trainer), fixed_tensors(model)
    rows = list(range(min(examples.count, PROBED)))

    def first_of(batch: list[int]) -> Any:
        seed_everything(0)
        return examples.gradients(batch)[0].cpu()

    with examples.hooked():
        if in_batches and len(rows) > 1 and not _are_close(first_of(rows), first_of([0] * len(rows)), OTHER_SHAPE):
            problem = "an example's gradient depends on the others in its batch"
            raise refusal(trainer, f"{problem}; remove statistics over the batch, and pad to a fixed length")
        gradients = [first_of([row]) for row in rows]
    check_unchanged(trainer, before)
    return _Seen(tensors=tensors, gradients=gradients)


def _with_other_example(context: ClientContext) -> Dataset | None:
    """Return the manifest's data with an extreme last example; ``None`` if the trainer has data of its own."""
    try:
        dataset = context.load_data()
    except DataError:
        return None
    train, classes = dataset.train, dataset.num_classes
    if len(train) <= PROBED:
        return None
    x, y = train.x.copy(), train.y.copy()
    x[-1], y[-1] = 1e6, (y[-1] + 1) % classes if classes else 1e6
    changed = replace(train, x=x, y=y)
    return Dataset(train=lambda: changed, test=lambda: dataset.test, count_classes=lambda: classes)


def _are_close(first: Any, second: Any, share: float) -> bool:
    if first.shape != second.shape:
        return False
    first, second = first.nan_to_num(0.0, 0.0, 0.0), second.nan_to_num(0.0, 0.0, 0.0)
    return bool((first - second).norm() <= share * first.norm())
