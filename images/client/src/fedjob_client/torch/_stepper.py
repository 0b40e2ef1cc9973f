"""Turn the losses of batches into optimizer steps, with mixed precision, gradient accumulation and clipping.

For each batch, the default loop of `TorchTrainer` enters `Stepper.batch`, and then calls `Stepper.backward`.
Accumulated batches are weighted by their examples: batches of 32 and 8 give the gradient of one batch of 40. With
Float16 the loss is scaled; after an overflow the scale is halved, and the loop repeats the step.
"""

import math
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from typing import Any, Final

import torch
from torch.utils.data import BatchSampler, DataLoader, RandomSampler, SequentialSampler

from fedjob_client.errors import NonFiniteError, SettingsError
from fedjob_client.trainer import TrainConfig
from fedjob_protocol.training import Precision

FIRST_SCALE: Final = 1024.0
"""The loss scale at the start of each round. PyTorch's default would overflow at the start of most rounds."""
SMALLEST_SCALE: Final = 2.0**-24
"""The smallest number of 16 bits. Gradients that still overflow do so at any scale."""
TYPES: Final = {Precision.BFLOAT16: torch.bfloat16, Precision.FLOAT16: torch.float16}


def in_precision(device: Any, precision: Precision | None) -> AbstractContextManager[Any]:
    """Return the context for a forward pass and its loss."""
    return torch.autocast(device.type, TYPES[precision]) if precision else nullcontext()


def check_precision(device: Any, precision: Precision | None, setting: str) -> None:
    """Raise `SettingsError`, which names a setting, if a GPU could only emulate a type, as a T4 does with BFloat16."""
    needs_support = precision is Precision.BFLOAT16 and device.type == "cuda"
    if needs_support and not torch.cuda.is_bf16_supported(including_emulation=False):
        raise SettingsError(f"{setting}: this GPU has no BFloat16; use Float16")


def planned_steps(loader: Any, config: TrainConfig) -> int | None:
    """Return the steps of a training. A user's own sampler is not asked, since counting may draw random numbers."""
    if config.local_steps:
        return config.local_steps
    batches: Any = loader.batch_sampler if type(loader) is DataLoader else None
    if type(batches) is not BatchSampler or type(batches.sampler) not in (RandomSampler, SequentialSampler):
        return None
    return config.epochs * math.ceil(len(batches) / (config.gradient_accumulation or 1))


class Stepper:
    """Steps an optimizer after every ``training.gradientAccumulation`` batches, as if they were one.

    Raises:
        SettingsError: The parameters or the device do not allow ``training.mixedPrecision``.
    """

    def __init__(self, optimizer: Any, parameters: Sequence[Any], device: Any, config: TrainConfig) -> None:
        self.optimizer = optimizer
        self._parameters = parameters
        self._device = device
        self._precision = config.mixed_precision
        self._batches_per_step = config.gradient_accumulation or 1
        self._max_norm = config.max_grad_norm
        self._steps = 0
        self._max_steps = config.local_steps
        self._sizes: list[int] = []
        """Examples of each batch since the last step."""
        self.around_step: Callable[[], AbstractContextManager[float]] = lambda: nullcontext(1.0)
        """A context around each step, which yields a factor for the gradients. Training on several GPUs replaces it."""
        self.has_overflowed = False
        """True if the last step was not taken. Its batches have to come again, for the lower scale of Float16."""
        self._scaler: Any = None
        check_precision(device, self._precision, "training.mixedPrecision")
        if self._precision is Precision.FLOAT16:
            if any(item.dtype in TYPES.values() for item in parameters):
                remedy = "keep them in float32, or use BFloat16"
                raise SettingsError(f"training.mixedPrecision: Float16 cannot train parameters of 16 bits; {remedy}")
            self._scaler = torch.amp.GradScaler(device.type, init_scale=FIRST_SCALE)

    def batch(self) -> AbstractContextManager[Any]:
        """Begin a batch, and return the context for its forward pass and its loss."""
        if not self._sizes:
            self.optimizer.zero_grad()
        return in_precision(self._device, self._precision)

    def backward(self, loss: Any, examples: int) -> None:
        """Add the gradient of a batch's mean loss, and step if enough batches have accumulated."""
        self._sizes.append(max(examples, 1))
        if self._batches_per_step > 1:
            loss = loss * (self._sizes[-1] / self._expected_examples)
        if self._scaler:
            loss = self._scaler.scale(loss)
        loss.backward()
        if self.is_due:
            self.step()

    def weigh(self, examples: int) -> float:
        """Count a batch whose gradient the caller adds, and return the factor for its mean loss."""
        self._sizes.append(examples)
        scale = float(self._scaler.scale(torch.ones((), device=self._device))) if self._scaler else 1
        return scale * examples / self._expected_examples

    @property
    def may_overflow(self) -> bool:
        """True if a step may have to be repeated."""
        return self._scaler is not None

    @property
    def is_accumulating(self) -> bool:
        """True if batches wait for their step."""
        return bool(self._sizes)

    @property
    def is_due(self) -> bool:
        """True if enough batches have accumulated for a step."""
        return len(self._sizes) == self._batches_per_step

    @property
    def is_done(self) -> bool:
        """True after ``training.localSteps`` steps."""
        return self._steps == self._max_steps

    def step(self) -> None:
        """Step with the batches so far, if there are any."""
        if self._sizes:
            with self.around_step() as factor:
                # The losses were divided by the expected examples; the actual number is known only here.
                self._step(factor * self._expected_examples / sum(self._sizes))

    def _step(self, factor: float) -> None:
        if factor != 1:
            for item in self._parameters:
                if item.grad is not None:
                    item.grad.mul_(factor)
        self._sizes.clear()
        if self._scaler:
            self._unscale()
        if self.has_overflowed:
            return
        if self._max_norm:
            self._clip(self._max_norm)
        self._steps += 1
        self.optimizer.step()

    def _clip(self, max_norm: float) -> None:
        """Clip like ``clip_grad_norm_``, which takes no sparse gradients. The terms of algorithms come later."""
        # Only the optimizer's parameters count: the gradients of others are neither cleared nor unscaled.
        groups = getattr(self.optimizer, "param_groups", [{"params": self._parameters}])
        stepped = [item for group in groups for item in group["params"] if item.grad is not None]
        values = [item.grad.coalesce().values() if item.grad.is_sparse else item.grad for item in stepped]
        norm = torch.nn.utils.get_total_norm(values)
        torch.nn.utils.clip_grads_with_norm_(stepped, max_norm, norm)

    def _unscale(self) -> None:
        """Divide the gradients by the scale, and halve that if any of them is not finite."""
        scale = self._scaler.get_scale()
        self._scaler.unscale_(self.optimizer)
        self._scaler.update()
        self.has_overflowed = self._scaler.get_scale() < scale
        if self.has_overflowed and scale <= SMALLEST_SCALE:
            raise NonFiniteError(
                "training.mixedPrecision: with Float16, the gradients of a step are not finite at any scale of the "
                "loss; use BFloat16 or a lower learningRate, or look for NaN and values above 65,504 in the data"
            )

    @property
    def _expected_examples(self) -> int:
        """The examples of a step, if all its batches are like the first."""
        return self._sizes[0] * self._batches_per_step
