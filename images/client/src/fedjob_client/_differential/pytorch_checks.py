"""Refuse a `TorchTrainer` in which one example can do more than add its own clipped gradient.

The experiments find common mistakes. They prove nothing: the trainer is the site's own code. They use made-up
examples, since the server learns of a refusal.

They run before the first training with differential privacy for records. Their result is a `Method`. A fingerprint
stands for the content of a tensor in comparisons.
"""

import logging
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any, Final

import torch

from fedjob_client._differential.comparison import GradientCheck, Method, MismatchError, relative_error
from fedjob_client._differential.errors import UnsupportedError
from fedjob_client._differential.failures import attempt
from fedjob_client._differential.gradients import leaves, trainable
from fedjob_client._differential.pytorch import Examples, check_unchanged, fixed_tensors, refusal, uncompiled
from fedjob_client._differential.synthetic import with_made_up_data
from fedjob_client._gpu import named
from fedjob_client.data.dataset import seed_everything
from fedjob_client.errors import ClientError, TrainerError, one_line
from fedjob_client.randomness import mark_private, seed_training
from fedjob_client.torch._determinism import reproducible
from fedjob_client.torch._device import choose_device, without_tf32
from fedjob_client.torch._internals import BatchNorm, Feature, require
from fedjob_client.torch._scratch import isolated
from fedjob_client.torch._tensors import Fingerprint, fingerprint, tensors_of
from fedjob_client.torch._trainer import TorchTrainer
from fedjob_client.trainer import ClientContext
from fedjob_protocol.config import Device

PROBED: Final = 4
"""Examples of the loader that are compared."""
SAME_SHAPE: Final = 1e-6
"""Share by which equal computations may differ, as on a GPU."""

_log = logging.getLogger(__name__)


def check_module(trainer: TorchTrainer) -> None:
    """Refuse layers that mix examples or remember them."""
    require(Feature.PRIVACY)
    for name, layer in trainer.model.named_modules(prefix="model"):
        if isinstance(layer, BatchNorm):
            raise refusal(trainer, f"{name} is a BatchNorm, which mixes the examples; use GroupNorm or LayerNorm")
        if isinstance(layer, torch.nn.Embedding | torch.nn.EmbeddingBag) and layer.max_norm is not None:
            raise refusal(trainer, f"{name} has max_norm, which changes the rows that examples use; remove it")
    trained = trainable(trainer)
    if not trained or any(item.is_complex() for item in trained):
        raise refusal(trainer, "it needs trainable parameters, and none may be complex")


@dataclass(frozen=True, slots=True, kw_only=True)
class _Observation:
    """The initial model, first examples and gradient of a new trainer, to compare them across data sets."""

    tensors: dict[str, Fingerprint]
    rows: list[list[Fingerprint]]
    """The first examples of its loader."""
    gradient: Any
    """The gradient of a fixed made-up batch, which must not depend on the data set."""

    def difference(self, other: "_Observation", changed_rows: int) -> str | None:
        """Return what differs beyond the examples that were changed."""
        if self.tensors != other.tensors:
            return "its initial model depends on the examples, and gets no noise; use constants in make_model"
        differing_rows = sum(first != second for first, second in zip(self.rows, other.rows, strict=False))
        if differing_rows > changed_rows or relative_error(other.gradient, self.gradient) > SAME_SHAPE:
            remedy = "replace statistics of the data, such as means for scaling or class weights, by constants"
            return f"one example changes the gradients of others; {remedy}"
        return None


def check_independence(context: ClientContext, make: Callable[[ClientContext], TorchTrainer]) -> Method:
    """Experiment on new trainers, with other batches and other data; return the method that gives their gradient."""
    try:
        # The CPU comes first: a GPU rounds more coarsely, and does not survive a made-up index that is out of range.
        return _on_device(replace(context, device=Device.CPU), make)
    except (TrainerError, UnsupportedError) as error:
        trainer_has_raised = error.__cause__ is not None
        if not trainer_has_raised:
            raise
        device, _ = choose_device(context.device)
        if device.type == "cpu":
            raise
    with without_tf32():  # a trainer that moves tensors to the GPU itself works only there
        return _on_device(context, make)


def _on_device(context: ClientContext, make: Callable[[ClientContext], TorchTrainer]) -> Method:
    try:
        # `named` says in a GPU's error what was running; `isolated` keeps the experiments from the client's state.
        with named("checking the gradients on the GPU"), reproducible(), isolated(context) as scratch_context:
            return _experiment(scratch_context, make)
    except UnsupportedError as error:
        if error.__cause__:
            _log.warning("made-up examples failed with device %s", context.device.value, exc_info=error.__cause__)
        raise
    except ClientError:
        raise
    except Exception as error:
        raise TrainerError(f"computing the gradients of made-up examples failed: {one_line(error)}") from error
    finally:
        # The experiments have set known seeds. Replace them with secret ones.
        mark_private("privacy.differential")
        seed_training(context.seed)


def _experiment(context: ClientContext, make: Callable[[ClientContext], TorchTrainer]) -> Method:
    made_up = with_made_up_data(context)
    trainer = make(made_up)
    examples = Examples(trainer)
    before = fixed_tensors(trainer.model)
    if not examples.count:
        return Method()
    with uncompiled():
        try:
            method = GradientCheck(trainer, examples.loader).method()
        except MismatchError as error:
            check_unchanged(trainer, before)  # a changed buffer is the more precise reason
            raise refusal(trainer, str(error)) from error.__cause__
        check_unchanged(trainer, before)
        uses_manifest_data = made_up.dataset is not None  # a trainer's own data cannot be varied
        if uses_manifest_data and (problem := _dependence(made_up, make, method)):
            raise refusal(trainer, problem)
    _log.info("privacy: computing the gradients %s", "with vmap" if method.is_vectorized else "one example at a time")
    return method


def _dependence(context: ClientContext, make: Callable[[ClientContext], TorchTrainer], method: Method) -> str | None:
    """Return the reason to refuse a trainer in which changing some examples affects the model or other examples.

    First one example becomes an outlier, and then two thirds, since a single one does not move a median.
    """
    original = _observe(make(context), method)
    for outliers in (1, len(context.load_data().train) * 2 // 3):
        other = _observe(make(with_made_up_data(context, outliers=outliers)), method)
        if problem := original.difference(other, outliers):
            # A trainer with random generators of its own differs even on the same data, which proves nothing.
            differs_from_itself = original.difference(_observe(make(context), method), changed_rows=0)
            return None if differs_from_itself else problem
    return None


def _observe(trainer: TorchTrainer, method: Method) -> _Observation:
    tensors = {name: fingerprint(value) for name, value in tensors_of(trainer.model).items()}
    examples = Examples(trainer)
    rows = []
    for row in range(min(examples.count, PROBED)):
        seed_everything(0)
        batch = attempt(examples.batch, row)  # or an exception, which has no tensors
        rows.append([fingerprint(item) for item in leaves(batch) if torch.is_tensor(item)])
    gradient = GradientCheck(trainer, examples.loader).gradient(method.examples)
    return _Observation(tensors=tensors, rows=rows, gradient=gradient)
