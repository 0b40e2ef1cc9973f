"""SGD, Adam and AdamW for the models of many clients at once, with the formulas of ``torch.optim``.

``training.vectorize`` uses this in place of one optimizer for each client. Each tensor of the model is a block
``(clients, elements)``, with a row for each lane. The steps include FedProx's term, an algorithm's correction such as
Scaffold's, gradient accumulation and clipping.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

import torch

from fedjob_client._instrumentation.sgd import StepSize, needs_sgd
from fedjob_client._vectorize.torch.layout import BlockLayout
from fedjob_client.trainer import TrainConfig

NORM_EPSILON: Final = 1e-6
"""``clip_grad_norm_`` adds this to the norm by which it divides."""


@dataclass(slots=True)
class StackedState:
    """The state of some clients during a training. Each tensor has a row for each client."""

    values: list[Any]
    """The blocks of the model."""
    others: dict[tuple[str, int], Any]
    """By kind and slot: the ``first`` and ``second`` moments, the ``sum`` of gradients, and the ``correction``."""
    steps: list[int]
    """For each client, the number of optimizer steps so far."""
    bound: dict[Any, dict[int, Any]] = field(default_factory=dict)
    """A cache: for each recently replayed step, the views of `values` on which it works."""

    def take(self, lanes: Sequence[int]) -> "StackedState":
        """Copy some clients."""
        index = torch.tensor(lanes, device=self.values[0].device)
        others = {key: item.index_select(0, index) for key, item in self.others.items()}
        return StackedState(
            [item.index_select(0, index) for item in self.values], others, [self.steps[at] for at in lanes]
        )

    def put(self, lanes: Sequence[int], stacked: "StackedState") -> None:
        """Replace some clients."""
        index = torch.tensor(lanes, device=self.values[0].device)
        for target, item in zip(
            (*self.values, *self.others.values()), (*stacked.values, *stacked.others.values()), strict=True
        ):
            target.index_copy_(0, index, item)
        for at, steps in zip(lanes, stacked.steps, strict=True):
            self.steps[at] = steps


class Optimizer:
    """The manifest's optimizer, with FedProx's term and an algorithm's correction."""

    def __init__(self, trainer: Any, layout: BlockLayout, config: TrainConfig) -> None:
        self._layout = layout
        self._mu = config.proximal_mu
        self._max_norm = config.max_grad_norm
        self._name = config.optimizer.name
        self.rate = config.learning_rate
        self.accumulates = (config.gradient_accumulation or 1) > 1
        self.is_corrected = config.correction is not None
        has_options = self._name != "SGD" or bool(config.optimizer.parameters)
        # PyTorch's optimizer checks the options, and knows their defaults. It is created only if there are any,
        # since that imports PyTorch's compiler, which takes seconds.
        self._options = trainer.make_optimizer([torch.zeros(1)], config).defaults if has_options else {}
        if self.is_corrected and self._name != "SGD":
            raise needs_sgd(f"{self._name} steps the model", "use torch.optim.SGD (spec.training.optimizer.name: SGD)")
        self.is_plain = not (has_options or self._mu or self._max_norm or self.accumulates or self.is_corrected)
        """True if a step only subtracts the gradient."""

    def start(self, corrections: Sequence[Mapping[int, Any]]) -> StackedState:
        """Return the round's model for each of some clients."""
        values = [block.repeat(len(corrections), 1) for block in self._layout.start]
        is_adam = self._name != "SGD"
        kinds = []
        if is_adam or self._options.get("momentum"):
            kinds.append("first")
        if is_adam:
            kinds.append("second")
        if self.accumulates:
            kinds.append("sum")
        if self.is_corrected:
            kinds.append("correction")
        others = {(kind, slot): torch.zeros_like(values[slot]) for kind in kinds for slot in self._layout.learned}
        for lane, correction in enumerate(corrections):
            for slot, block in correction.items():
                others["correction", slot][lane] = block
        return StackedState(values, others, [0] * len(corrections))

    def add(self, stacked: StackedState, gradients: Mapping[int, Any], examples: Sequence[int]) -> None:
        """Keep the gradients of batches for a later step."""
        for slot, gradient in gradients.items():
            stacked.others["sum", slot].addcmul_(gradient, _column(examples, gradient))

    def step_with_sums(self, stacked: StackedState, slots: Sequence[int], examples: Sequence[int]) -> None:
        """Step with the mean of the kept gradients."""
        sums = {slot: stacked.others["sum", slot] for slot in slots}
        self.step(stacked, {slot: total / _column(examples, total) for slot, total in sums.items()})
        for total in sums.values():
            total.zero_()

    def step(self, stacked: StackedState, gradients: Mapping[int, Any]) -> None:
        """Take one step. The gradients are never changed in place, since several may share their memory."""
        stacked.steps[:] = [steps + 1 for steps in stacked.steps]
        if self._max_norm and gradients:
            gradients = _clipped(gradients, self._max_norm)
        # A correction also moves the parameters that have no gradient.
        moved_slots = self._layout.learned if self.is_corrected else gradients
        for slot in moved_slots:
            value = stacked.values[slot]
            gradient = gradients[slot] if slot in gradients else torch.zeros_like(value)
            if self._mu:
                gradient = gradient.add(value - self._layout.start[slot], alpha=self._mu)
            if self.is_corrected:
                gradient = gradient + stacked.others["correction", slot]
            decay = self._options.get("weight_decay")
            if decay and self._name == "AdamW":
                value.mul_(1 - self.rate * decay)
            elif decay:
                gradient = gradient.add(value, alpha=decay)
            if self._name == "SGD":
                self._sgd(stacked, slot, gradient)
            else:
                self._adam(stacked, slot, gradient)

    def step_sizes(self, steps: int) -> dict[str, float]:
        """Return, for each trained tensor, how far a constant gradient of 1 would move it in so many steps."""
        size = StepSize()
        options = self._options
        for _ in range(steps):
            momentum = options.get("momentum", 0)
            dampening = options.get("dampening", 0)
            size.step(self.rate, momentum, dampening, nesterov=options.get("nesterov", False))
        return {
            name: size.distance for name, slot in self._layout.slots.items() if steps and slot in self._layout.learned
        }

    def _sgd(self, stacked: StackedState, slot: int, gradient: Any) -> None:
        if momentum := self._options.get("momentum"):
            velocity = stacked.others["first", slot].mul_(momentum)
            dampening = self._options["dampening"]
            if dampening:  # PyTorch does not dampen the first step
                factors = [1 - dampening if steps > 1 else 1 for steps in stacked.steps]
                velocity.addcmul_(gradient, _column(factors, gradient))
            else:
                velocity.add_(gradient)
            gradient = gradient.add(velocity, alpha=momentum) if self._options["nesterov"] else velocity
        stacked.values[slot].add_(gradient, alpha=-self.rate)

    def _adam(self, stacked: StackedState, slot: int, gradient: Any) -> None:
        """Subtract ``rate * m / (sqrt(v) + eps)``, where each moment is divided by its ``1 - beta**steps``."""
        beta1, beta2 = self._options["betas"]
        mean = stacked.others["first", slot].lerp_(gradient, 1 - beta1)
        square = stacked.others["second", slot].mul_(beta2).addcmul_(gradient, gradient, value=1 - beta2)
        roots = _column([(1 - beta2**steps) ** 0.5 for steps in stacked.steps], mean)
        sizes = _column([self.rate / (1 - beta1**steps) for steps in stacked.steps], mean)
        stacked.values[slot].addcdiv_(mean * sizes, square.sqrt().div_(roots).add_(self._options["eps"]), value=-1)


def _clipped(gradients: Mapping[int, Any], max_norm: float) -> dict[int, Any]:
    """Scale each client's gradient down to a norm, which is taken over its rows of all blocks."""
    block_norms = torch.stack([torch.linalg.vector_norm(block, dim=1) for block in gradients.values()], dim=1)
    norms = torch.linalg.vector_norm(block_norms, dim=1, keepdim=True)
    factors = (max_norm / (norms + NORM_EPSILON)).clamp(max=1)
    return {slot: (block * factors).to(block.dtype) for slot, block in gradients.items()}


def _column(numbers: Sequence[float], like: Any) -> Any:
    return torch.tensor(numbers, dtype=like.dtype, device=like.device).unsqueeze(1)
