"""Apply `TrainConfig.correction` to the steps of ``torch.optim.SGD``, and measure their size.

An algorithm such as Scaffold sends a *correction*: an array to add to each parameter's gradient in every step. It needs
the *step size* back: the distance that a constant gradient of 1 would have moved the parameter, which for plain SGD is
the sum of the learning rates. A global optimizer hook calls this class, so it also works in a user's own loop.
"""

from collections import defaultdict
from collections.abc import Mapping
from inspect import unwrap
from typing import Any

import torch

from fedjob_client._sgd import StepSize, needs_sgd
from fedjob_client.torch._tensors import from_array


class CorrectedSteps:
    """The steps of one training. ``shared`` has the job's tensors by name; tied ones have several names."""

    def __init__(self, correction: Mapping[str, Any], shared: Mapping[str, Any]) -> None:
        self._shared = shared
        self.parameters = set(shared.values())
        self._arrays = {item: correction[name] for name, item in shared.items() if name in correction}
        self._terms: dict[Any, Any] = {}
        self._sizes: defaultdict[Any, dict[int, StepSize]] = defaultdict(dict)
        """By parameter and optimizer."""

    def before_step(self, optimizer: Any, group: Mapping[str, Any], item: Any, factor: Any) -> None:
        """Add ``factor`` times its correction to a parameter's gradient, and count the step."""
        if unwrap(type(optimizer).step) is not unwrap(torch.optim.SGD.step):
            problem = f"{type(optimizer).__name__} steps the model"
            raise needs_sgd(problem, "use torch.optim.SGD (spec.training.optimizer.name: SGD)")
        # SGD would skip a parameter that the batch did not use, but the correction applies in every step.
        item.grad = torch.zeros_like(item) if item.grad is None else item.grad.to_dense()
        if item in self._arrays:
            self._terms[item] = from_array(self._arrays.pop(item), item).to(item.device)
        if item in self._terms:
            item.grad.add_(self._terms[item] * factor)
        self._count(optimizer, group, item)

    def sizes(self) -> dict[str, float]:
        """Return `Update.step_sizes`; raise `TrainerError` if there was no step."""
        if not self._sizes:
            raise needs_sgd("no optimizer stepped the shared parameters of self.model", "use torch.optim.SGD in fit")
        stepped = {name: self._sizes[item] for name, item in self._shared.items() if item in self._sizes}
        return {name: sum(size.distance for size in sizes.values()) for name, sizes in stepped.items()}

    def _count(self, optimizer: Any, group: Mapping[str, Any], item: Any) -> None:
        has_momentum = optimizer.state.get(item, {}).get("momentum_buffer") is not None
        if has_momentum and item not in self._sizes:
            remedy = "call optimizer.state.clear() at the start of fit"
            raise needs_sgd("the optimizer has kept its momentum from an earlier round", remedy)
        size = self._sizes[item].setdefault(id(optimizer), StepSize())
        if not has_momentum:
            size.velocity = None
        if not getattr(optimizer, "found_inf", False):  # GradScaler makes a fused optimizer skip this step
            size.step(float(group["lr"]), group["momentum"], group["dampening"], nesterov=group["nesterov"])
