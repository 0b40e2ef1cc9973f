"""Keep what a pass leaves in a script's modules besides their weights, since ``keep`` cannot list it.

These are gradients that no optimizer has used yet, the layers' modes, which parameters are frozen, and which of them
each group of an optimizer has. Of a script that has nothing else to keep, only the unused gradients are stored.
"""

import weakref
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

import torch
from torch.optim.optimizer import register_optimizer_step_post_hook

from fedjob_client._shards import is_dtensor
from fedjob_client.errors import _MisuseError
from fedjob_client.script._optimizers import optimizers_in, parameters_of
from fedjob_client.script._schedules import Schedules, unlisted
from fedjob_client.script._watch.census import Census
from fedjob_client.torch._internals import is_compiling
from fedjob_client.torch._tensors import _set_modes, parameters_in


class Carried:
    """An object with a ``state_dict``, which names parameters and layers by their positions.

    Args:
        module: The model.
        keep: The script's ``keep``.
        census: The objects that the script has created before its loop.
    """

    def __init__(self, module: Any, keep: Sequence[Any], census: Census) -> None:
        self._is_declared = any(item is not None for item in keep)
        self.unlisted = unlisted(module, keep, census)
        """The optimizers and schedules that are kept although ``keep`` lacks them."""
        keep = [*keep, *self.unlisted]
        self.schedules = Schedules(keep, census)
        self._modules = [module, *(item for item in keep if isinstance(item, torch.nn.Module))]
        self._kept_optimizers = [item for item in keep if isinstance(item, torch.optim.Optimizer)]
        self._optimizers = list({id(part): part for item in keep for part in optimizers_in(item)}.values())
        self._others = [
            *(item for item in keep if torch.is_tensor(item) and item.is_leaf),
            *(parameter for optimizer in self._optimizers for parameter in parameters_of(optimizer)),
        ]
        self._first_modes = {layer: layer.training for item in self._modules for layer in item.modules()}
        self._optimized = {id(parameter) for optimizer in census.optimizers for parameter in parameters_of(optimizer)}
        self._used: dict[int, Any] = {}
        """For each parameter that this pass has stepped, the mark of the gradient that the last step has used."""
        self.notes: dict[str, Any] = {}
        """Plain data that a watcher leaves for the next pass."""
        self._drop_gradients(self._parameters())

    def state_dict(self) -> dict[str, Any]:
        """Return the state, which is empty if there is nothing to store."""
        parameters = self._parameters()
        state: dict[str, Any] = {}
        gradients = {place: _packed(item.grad) for place, item in enumerate(parameters) if item.grad is not None}
        if gradients:
            state["gradients"] = gradients
        has_moments = any(getattr(optimizer, "state", None) for optimizer in self._optimizers)
        if not (self._is_declared or has_moments or self.schedules.schedules):
            return state
        places = {id(item): place for place, item in enumerate(parameters)}
        state["groups"] = [
            [[places.get(id(item)) for item in group["params"]] for group in optimizer.param_groups]
            for optimizer in self._optimizers
        ]
        state["requires_grad"] = [item.requires_grad for item in parameters]
        state["modes"] = [layer.training for layer in self._first_modes]
        state["notes"] = self.notes
        state["schedules"] = self.schedules.state_dict()
        return state

    def load_state_dict(self, state: dict[str, Any]) -> None:
        """Set the state. It comes before that of the optimizers, whose groups have to fit."""
        parameters = self._parameters()
        modes = self._first_modes
        self.schedules.load_state_dict(state.get("schedules", {}))
        if "modes" in state:
            modes = dict(zip(modes, state["modes"], strict=True))
            self.notes = state["notes"]
            for parameter, requires_grad in zip(parameters, state["requires_grad"], strict=True):
                parameter.requires_grad_(requires_grad)
            for optimizer, groups in zip(self._optimizers, state["groups"], strict=False):  # a state may have fewer
                _regroup(optimizer, groups, parameters)
        for module in self._modules:
            _set_modes(module, modes)
        self._drop_gradients(parameters)
        for place, gradient in state.get("gradients", {}).items():
            parameters[place].grad = _unpacked(gradient).to(parameters[place].device)

    @contextmanager
    def watching_steps(self) -> Iterator[None]:
        """Note which gradients the optimizers use in a pass."""
        self._used = {}
        with register_optimizer_step_post_hook(self._after_step):
            yield

    def drop_used_gradients(self) -> None:
        """Free the gradients, except those that accumulate for a step of the next pass."""
        parameters = [item for item in self._parameters() if item.grad is not None]
        unused = [(item, item.grad) for item in parameters if self._awaits_step(item)]
        self._drop_gradients(parameters)
        for parameter, gradient in unused:
            parameter.grad = gradient

    def _parameters(self) -> list[Any]:
        of_modules = [parameter for module in self._modules for parameter in parameters_in(module)]
        return list({id(item): item for item in (*of_modules, *self._others)}.values())

    def _after_step(self, optimizer: Any, *_: Any) -> None:
        if is_compiling():
            return
        for parameter in parameters_of(optimizer):
            gradient = parameter.grad
            self._used[id(parameter)] = None if gradient is None else (weakref.ref(gradient), gradient._version)  # noqa: SLF001 - probed

    def _awaits_step(self, parameter: Any) -> bool:
        gradient = parameter.grad
        has_optimizer = id(parameter) in self._optimized or id(parameter) in self._used
        if not has_optimizer:
            return False
        if mark := self._used.get(id(parameter)):
            used, version = mark
            if used() is gradient and version == gradient._version:  # noqa: SLF001 - probed
                return False
        return bool(gradient.is_sparse or is_dtensor(gradient) or gradient.any())  # all ranks have to agree

    def _drop_gradients(self, parameters: Sequence[Any]) -> None:
        for optimizer in self._kept_optimizers:  # that of Opacus has further gradients
            optimizer.zero_grad(set_to_none=True)
        for parameter in parameters:
            parameter.grad = None


def _regroup(optimizer: Any, groups: list[list[int | None]], parameters: Sequence[Any]) -> None:
    """Give an optimizer the groups that it had, as after ``add_param_group``. Its own state has their settings."""
    present = optimizer.param_groups
    for number, places in enumerate(groups):
        if None not in places:
            if number == len(present):
                present.append(dict(getattr(optimizer, "defaults", {}), params=[]))
            present[number]["params"][:] = [parameters[place] for place in places if place is not None]
        elif number == len(present) or len(places) != len(present[number]["params"]):
            raise _MisuseError(
                "the loop has added a parameter to an optimizer that a new process of the script lacks; create it "
                "before script.rounds, as a part of the model"
            )
    del present[len(groups) :]


def _packed(gradient: Any) -> Any:
    if not gradient.is_sparse:
        return gradient.detach()
    # Not coalesced, since that would add in another order than the script alone.
    return gradient._indices(), gradient._values(), tuple(gradient.shape)  # noqa: SLF001 - documented


def _unpacked(gradient: Any) -> Any:
    return torch.sparse_coo_tensor(*gradient, check_invariants=False) if isinstance(gradient, tuple) else gradient
