"""The hook on gradients: add FedProx's term and an algorithm's correction in every step of an optimizer.

The term is mu/2 · |w - w_start|²: Li et al. 2020, "Federated Optimization in Heterogeneous Networks",
arXiv:1812.06127, equation 2.

A training runs inside `each_step`, which registers global hooks with ``torch.optim``. So FedProx, Scaffold and
cancellation also work in a user's own loop, without any change to it.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from typing import Any

import torch
from torch.optim.optimizer import register_optimizer_step_post_hook, register_optimizer_step_pre_hook

from fedjob_client._instrumentation.step_meter import meter_of
from fedjob_client._shards import shard_of
from fedjob_client.errors import TrainerError
from fedjob_client.torch._corrected_steps import CorrectedSteps
from fedjob_client.torch._internals import is_compiling
from fedjob_client.torch._weight_probe import WeightProbe
from fedjob_client.trainer import TrainConfig


class ProximalTerm:
    """Adds the term and any correction to an optimizer's gradient, and the term to the loss of its closure."""

    def __init__(self, mu: float, parameters: Iterable[Any], corrected: CorrectedSteps | None = None) -> None:
        self._mu = mu
        self.corrected = corrected
        self._parameters = set(parameters) if mu else set()
        self._start = {
            parameter: parameter.detach().clone() for parameter in self._parameters if parameter.requires_grad
        }
        self._has_term: set[Any] = set()
        """The parameters whose current gradient has the term. One optimizer's step may call that of another."""
        self.was_added = False

    def before_step(self, optimizer: Any, arguments: tuple[Any, ...], named: dict[str, Any]) -> Any:
        """Add the term, or return the step's arguments with a closure that adds it to each gradient."""
        if callable(named.get("closure")):
            return arguments, {**named, "closure": self._closure_with_term(optimizer, named["closure"])}
        if len(arguments) > 1 and callable(arguments[1]):  # step(self, closure)
            return (optimizer, self._closure_with_term(optimizer, arguments[1]), *arguments[2:]), named
        self._add(optimizer)
        return None

    def after_step(self, optimizer: Any, *_: Any) -> None:
        """Note that the optimizer's next gradients need the term again."""
        self._has_term.difference_update(parameter for _, parameter in self._stepped(optimizer))

    def _closure_with_term(self, optimizer: Any, closure: Callable[..., Any]) -> Callable[..., Any]:
        def with_term(*arguments: Any, **named: Any) -> Any:
            self.after_step(optimizer)  # each call of a closure computes new gradients
            loss = closure(*arguments, **named)
            added = self._add(optimizer)
            if not isinstance(loss, torch.Tensor | float):
                return loss
            # A line search compares losses, so they have to fit the gradients.
            device = getattr(loss, "device", "cpu")
            squared_distance = sum(self._distance(parameter).abs().square().sum().to(device) for parameter in added)
            return loss + self._mu / 2 * squared_distance

        return with_term

    def _stepped(self, optimizer: Any) -> list[tuple[Any, Any]]:
        return [(group, parameter) for group in optimizer.param_groups for parameter in group["params"]]

    def _distance(self, parameter: Any) -> Any:
        if parameter not in self._start:  # it was frozen until now
            self._start[parameter] = parameter.detach().clone()
        return parameter.detach() - self._start[parameter].to(parameter.device)

    def _add(self, optimizer: Any) -> list[Any]:
        """Add term and correction to an optimizer's gradients; return the parameters that have got the term."""
        # Under GradScaler, a fused optimizer will divide the gradients by this, so what we add is multiplied by it.
        scale = getattr(optimizer, "grad_scale", None)
        pulled = []
        for group, parameter in self._stepped(optimizer):
            if not parameter.requires_grad or parameter in self._has_term:
                continue
            self._has_term.add(parameter)
            sign = -1 if group.get("maximize") else 1
            factor = sign if scale is None else sign * scale.to(parameter.device)
            if parameter in self._parameters:
                self._add_to_gradient(optimizer, parameter, self._distance(parameter).mul_(factor))
                pulled.append(parameter)
            if self.corrected and parameter in self.corrected.parameters:
                self.corrected.before_step(optimizer, group, parameter, factor)
        self.was_added |= bool(pulled)
        return pulled

    def _add_to_gradient(self, optimizer: Any, parameter: Any, distance: Any) -> None:
        """Add the term's gradient, ``mu * distance``."""
        if parameter.grad is not None:
            term = distance.to_sparse(parameter.grad.sparse_dim()) if parameter.grad.is_sparse else distance
            parameter.grad.add_(term, alpha=self._mu)
        elif shard_of(distance).any():  # the batch did not use it, but the term does
            is_sparse = isinstance(optimizer, torch.optim.SparseAdam)
            parameter.grad = self._mu * (distance.to_sparse(1) if is_sparse else distance)


def step_hook(config: TrainConfig) -> Callable[..., None]:
    """Return the hook that stops a cancelled training, counts its steps, and shows the meter a weight after each.

    Optimizers that step in turn, as in a GAN or within a wrapper, make one step together.
    """
    meter = meter_of(config)
    stepped: set[int] = set()
    probe = WeightProbe()

    def before_step(optimizer: Any, *_: Any) -> None:
        config.check_cancelled()
        if is_compiling():  # a changing counter would make it compile the step again
            return
        if id(optimizer) in stepped:
            stepped.clear()
        if not stepped:
            if meter.step and (weight := probe.read(optimizer)) is not None:
                meter.watch(weight)
            meter.count_step()
        stepped.add(id(optimizer))

    return before_step


@contextmanager
def each_step(
    config: TrainConfig, parameters: Iterable[Any], shared: Mapping[str, Any] | None = None
) -> Iterator[ProximalTerm]:
    """Before each optimizer step, stop a cancelled training, and add FedProx's term and ``config.correction``.

    Args:
        config: The training.
        parameters: The model's parameters before the training.
        shared: The job's tensors by name, which the correction needs.
    """
    corrected = CorrectedSteps(config.correction, shared) if shared and config.correction is not None else None
    term = ProximalTerm(config.proximal_mu, parameters, corrected)
    with ExitStack() as hooks:
        hooks.enter_context(register_optimizer_step_pre_hook(step_hook(config)))
        if config.proximal_mu or corrected:
            hooks.enter_context(register_optimizer_step_pre_hook(term.before_step))
            hooks.enter_context(register_optimizer_step_post_hook(term.after_step))
        yield term


def check_term(*, was_added: bool, was_read: bool, declared: bool | None) -> None:
    """Raise `TrainerError` if nothing can have added the term to a training, or if it may count twice.

    ``was_added`` says that our hook has added it, ``was_read`` that the user's loop has read ``proximal_mu``, and
    ``declared`` is the ``adds_proximal_term`` of its class.
    """
    if not was_added and not was_read:
        raise TrainerError(
            "strategy is FedProx, but no optimizer of torch.optim stepped the parameters of self.model, so its term "
            "was not added; use one, or add config.proximal_mu * (w - w_start) to the gradient in fit"
        )
    if was_added and was_read and declared is None:
        raise TrainerError(
            "fit reads config.proximal_mu, so FedProx's term may count twice; in the trainer's class, set "
            "adds_proximal_term = True if the loop adds the term, or False if it only reads the value"
        )
