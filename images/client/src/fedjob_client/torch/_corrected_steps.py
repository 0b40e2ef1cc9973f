"""Apply `TrainConfig.correction` to the steps of ``torch.optim.SGD``, and measure their size.

An algorithm that sends a correction needs the *step size* back: the distance that a constant gradient of 1 would have
moved the parameter, which for plain SGD is the sum of the learning rates. A global optimizer hook calls this class, so
it also works in a user's own loop.
"""

from collections import defaultdict
from collections.abc import Mapping
from inspect import unwrap
from typing import Any

import torch

from fedjob_client._instrumentation.sgd import StepSize, needs_sgd
from fedjob_client.torch._tensors import from_array


class CorrectedSteps:
    """The steps of one training. ``shared`` has the job's tensors by name; tied ones have several names."""

    def __init__(self, correction: Mapping[str, Any], shared: Mapping[str, Any]) -> None:
        self._shared = shared
        self.parameters = set(shared.values())
        self._unconverted = {parameter: correction[name] for name, parameter in shared.items() if name in correction}
        self._corrections: dict[Any, Any] = {}
        """The correction of each parameter, converted at its first step, when the parameter's device is known."""
        self._sizes: defaultdict[Any, dict[int, StepSize]] = defaultdict(dict)
        """The step sizes, by parameter and optimizer."""

    def before_step(self, optimizer: Any, group: Mapping[str, Any], parameter: Any, factor: Any) -> None:
        """Add its correction to a parameter's gradient, and count the step.

        ``factor`` is the scale that the gradient has at this point, as under mixed precision.
        """
        is_sgd = unwrap(type(optimizer).step) is unwrap(torch.optim.SGD.step)  # PyTorch wraps each class's method
        if not is_sgd:
            problem = f"{type(optimizer).__name__} steps the model"
            raise needs_sgd(problem, "use torch.optim.SGD (spec.training.optimizer.name: SGD)")
        # SGD would skip a parameter that the batch did not use, but the correction applies in every step.
        parameter.grad = torch.zeros_like(parameter) if parameter.grad is None else parameter.grad.to_dense()
        if parameter in self._unconverted:
            self._corrections[parameter] = from_array(self._unconverted.pop(parameter), parameter).to(parameter.device)
        if parameter in self._corrections:
            parameter.grad.add_(self._corrections[parameter] * factor)
        self._count(optimizer, group, parameter)

    def sizes(self) -> dict[str, float]:
        """Return `Update.step_sizes`; raise `TrainerError` if there was no step."""
        if not self._sizes:
            raise needs_sgd("no optimizer stepped the shared parameters of self.model", "use torch.optim.SGD in fit")
        stepped = {name: self._sizes[parameter] for name, parameter in self._shared.items() if parameter in self._sizes}
        return {name: sum(size.distance for size in sizes.values()) for name, sizes in stepped.items()}

    def _count(self, optimizer: Any, group: Mapping[str, Any], parameter: Any) -> None:
        has_momentum = optimizer.state.get(parameter, {}).get("momentum_buffer") is not None
        is_first_step = parameter not in self._sizes
        if has_momentum and is_first_step:
            remedy = "call optimizer.state.clear() at the start of fit"
            raise needs_sgd("the optimizer has kept its momentum from an earlier round", remedy)
        size = self._sizes[parameter].setdefault(id(optimizer), StepSize())
        if not has_momentum:
            size.velocity = None
        is_skipped = getattr(optimizer, "found_inf", False)  # GradScaler tells a fused optimizer of an overflow
        if not is_skipped:
            size.step(float(group["lr"]), group["momentum"], group["dampening"], nesterov=group["nesterov"])
