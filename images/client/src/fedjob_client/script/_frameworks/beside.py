"""Add to the job's model the weights that a trainer optimizes beside its own, such as the classifier of a loss."""

from collections.abc import Sequence
from typing import Any

import torch

from fedjob_client.script._optimizers import optimizers_in, parameters_of
from fedjob_client.script._wrappers import ORIGINAL, unwrapped
from fedjob_client.torch._tensor_roles import BESIDE


def with_weights_beside(model: Any, trainer: Any, state: Sequence[Any]) -> Any:
    """Return the model, or a shallow copy with the further weights of the optimizers in ``state``.

    The trainer's model stays as it is: it would call a further submodule if it is sequential, and clip its gradients.
    """
    own = set(map(id, model.parameters()))
    optimized = [item for each in state for part in optimizers_in(each) for item in parameters_of(part)]
    wanted = {id(item): item for item in optimized if item.requires_grad and id(item) not in own}
    if not wanted:
        return model
    beside = _taken(vars(trainer), wanted, set()) or torch.nn.Module()
    for number, parameter in enumerate(wanted.values()):  # the trainer has no name for these
        beside._parameters[str(number)] = parameter  # noqa: SLF001 - it may be a plain tensor
    module = unwrapped(model)
    joined = object.__new__(type(module))
    vars(joined).update(vars(module) | {"_modules": vars(module)["_modules"] | {BESIDE: beside}, ORIGINAL: model})
    return joined


def _taken(item: Any, wanted: dict[int, Any], seen: set[int]) -> Any:
    """Return the part of an object that has only ``wanted`` parameters, if any, and remove those from that dict."""
    if isinstance(item, torch.nn.Parameter):
        return wanted.pop(id(item), None)
    if id(item) in seen or not isinstance(item, torch.nn.Module | dict):
        return None
    seen.add(id(item))
    if isinstance(item, torch.nn.Module):
        keys = set(map(id, item.parameters()))
        if keys and keys <= wanted.keys():  # whole, with its running statistics
            for key in keys:
                del wanted[key]
            return item
        item = dict(item.named_children()) | dict(item.named_parameters(recurse=False))
    holder = torch.nn.Module()
    for name, member in item.items():
        if (part := _taken(member, wanted, seen)) is not None:
            vars(holder)["_parameters" if torch.is_tensor(part) else "_modules"][str(name).replace(".", "_")] = part
    return holder if list(holder.parameters()) else None
