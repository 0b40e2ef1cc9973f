"""The default loss, accuracy and probabilities of a `TorchTrainer` with ``task = "classification"``.

Each has to know which axis of the outputs holds the classes. With the default loss it is axis 1; with a user's loss it
is inferred from the shapes. If they do not tell, there is an error or no accuracy, rather than a wrong number.
"""

import logging
from collections.abc import Sequence
from functools import cache
from typing import Any

import numpy as np
import torch

from fedjob_client.errors import TrainerError

_log = logging.getLogger(__name__)


def default_loss(outputs: Any, targets: Any) -> Any:
    """Return the cross-entropy; raise `TrainerError` for one logit per example with float labels.

    PyTorch would silently take such labels for class probabilities.
    """
    has_one_logit = outputs.ndim == 1 or outputs.shape[1:2] == (1,)
    if has_one_logit and targets.is_floating_point():
        raise TrainerError(
            "the default loss needs an output for each class, but the module has one for each example; write the "
            'method loss, as with binary_cross_entropy_with_logits, or set task = "regression"'
        )
    return torch.nn.functional.cross_entropy(outputs.float(), targets)


def default_metrics(outputs: Any, targets: Any, *, has_own_loss: bool) -> dict[str, Any]:
    """Return the accuracy over the targets that are not negative, or nothing if the shapes do not fit."""
    if isinstance(targets, np.ndarray):
        targets = torch.as_tensor(targets, device=outputs.device)
    axis = _class_axis(outputs, targets, has_own_loss=has_own_loss)
    if axis is None:
        _warn_of_no_accuracy()
        return {}
    is_right = outputs.argmax(axis).reshape(targets.shape) == targets
    is_labelled = targets >= 0  # padding has -100
    return {"accuracy": is_right.float().sum() / is_labelled.float().sum().clamp(min=1)}


def default_probabilities(logits: Any, examples: int, *, has_own_loss: bool) -> Any:
    """Return the softmax over the classes; raise `TrainerError` if there is no telling where they are."""
    axis = 1 if logits.ndim > 1 and not has_own_loss else -1
    has_one_logit = logits.numel() == examples or logits.shape[axis] == 1
    is_image = logits.ndim > 3
    is_ambiguous = is_image and has_own_loss  # only the user's loss knows whether the classes come first or last
    if examples and (has_one_logit or is_ambiguous):
        raise TrainerError(
            f"predict: the module's outputs of the shape {tuple(logits.shape)} have no known axis of classes; write "
            "the method outputs(self, inputs), which returns the probabilities"
        )
    return logits.softmax(axis)


def _class_axis(outputs: Any, targets: Any, *, has_own_loss: bool) -> int | None:
    """Return the axis without which the outputs have one value for each target."""
    if not (torch.is_tensor(outputs) and torch.is_tensor(targets)):
        return None
    last = outputs.ndim - 1
    if outputs.ndim <= 2 or targets.is_floating_point():
        axes = [last] if outputs.ndim else []
    elif has_own_loss:
        axes = [last, 1]
    else:
        axes = [1]  # as cross_entropy
    for axis in axes:
        other_sizes = list(outputs.shape)
        classes = other_sizes.pop(axis)
        if classes > 1 and _squeezed(other_sizes) == _squeezed(targets.shape):
            return int(axis)
    return None


def _squeezed(shape: Sequence[int]) -> list[int]:
    return [size for size in shape if size != 1]


@cache  # warns only once
def _warn_of_no_accuracy() -> None:
    _log.warning(
        "reporting no accuracy: the outputs do not have two or more classes for each target; write the method "
        "metrics(self, outputs, targets)"
    )
