"""Move a stored state to the device on which its trainer computes after a restart.

A state names the device of the trainer that stored it, the *source*; those of releases up to 0.3 do not. Whatever was
on that GPU is unpickled onto the new device, the *target*. A state from a CPU does not show which of its tensors belong
on a GPU. For each, the first of these rules decides:

1. An optimizer's state follows its parameter, as in PyTorch's ``load_state_dict``.
2. A tensor goes where its *counterpart* is: the tensor that the new trainer has in the same place.
3. Data sets, loaders and the states of random generators stay on the CPU.
4. Any other tensor goes to the GPU.

Devices are names, such as ``cpu`` and ``cuda:1``, so that a trainer without PyTorch does not import it.
"""

import copy
import hashlib
import importlib
import io
import logging
import sys
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from functools import cache
from types import FunctionType, MethodType, ModuleType
from typing import Any, Final, NamedTuple, TypeVar

from fedjob_client._lifecycle.attributes import _slots
from fedjob_client._training.torch_lookup import is_torch_trainer
from fedjob_protocol._codes.errors import shortened

State = TypeVar("State")

CPU: Final = "cpu"
GPU: Final = "cuda"

_log = logging.getLogger(__name__)


def device_name(device: Any) -> str:
    """Return the name of a device of PyTorch; for a GPU, with its number."""
    name = str(device)
    if name != GPU:
        return name
    cuda = _torch().cuda
    return f"{GPU}:{cuda.current_device() if cuda.is_initialized() else 0}"


def device_of(trainer: Any) -> str | None:
    """Return a trainer's device: its attribute ``device``, or the GPU of its modules; otherwise ``None``.

    Modules on the CPU tell nothing, since a training may move them.
    """
    torch = sys.modules.get("torch")
    if torch is None:
        return None
    if is_torch_trainer(trainer):
        return device_name(trainer.device)
    attributes = getattr(trainer, "__dict__", {})
    if _is_device(attributes.get("device")):
        return device_name(attributes["device"])
    modules = [value for value in attributes.values() if isinstance(value, torch.nn.Module)]
    names = [str(parameter.device) for module in modules for parameter in module.parameters()]
    return next(filter(is_gpu, names), None)


def is_gpu(name: str | None) -> bool:
    """Return whether a name is that of a GPU."""
    return name is not None and name.partition(":")[0] == GPU


class Move:
    """The way of one state from its source to a target. Unpickle the state with it, and then call `placed`."""

    def __init__(self, source: str | None = None, target: str | None = None) -> None:
        self.source = source
        self.target = CPU if target is None and is_gpu(source) else target
        self._stored_gpus: set[str] = set()

    def destination(self, stored: Any) -> str:
        """Return the device for something that was on another. A trainer's further GPUs stay, if they exist."""
        name = str(stored)
        if not is_gpu(name):
            return name
        self._stored_gpus.add(name)
        _, _, ordinal = name.partition(":")
        if int(ordinal or 0) >= _torch().cuda.device_count():
            return self.target or (GPU if _torch().cuda.is_available() else CPU)
        if self.target is None or self.source == self.target:
            return name
        # Without a source, a trainer on the first GPU may have chosen others itself.
        was_trainers = name == self.source if self.source else self.target != f"{GPU}:0"
        return self.target if was_trainers or self.target == CPU else name

    def stand_in(self, module: str, name: str, found: Any) -> Any:
        """Return the function that unpickles in place of one that creates something on a stored device."""
        if (module, name) == ("torch.storage", "_load_from_bytes"):
            return self._storage
        if (module, name) == ("torch._C", "Generator"):
            return self._generator
        if name == "_secret_generator":
            return lambda device: found(self.destination(device))
        return found

    @property
    def is_needed(self) -> bool:
        """After unpickling: true if `placed` may change something."""
        if "torch" not in sys.modules:
            return False
        if self.source is not None and self.target is not None:
            return self.source != self.target
        return is_gpu(self.target) or any(self.destination(name) != name for name in self._stored_gpus)

    def placed(self, state: State, like: Any, existing: Iterable[Any] = ()) -> State:
        """Return an unpickled state with its tensors, generators and devices where the new trainer needs them.

        Args:
            state: The state, as a rule a dict.
            like: The same values of the new trainer, as far as it has them.
            existing: Objects of the new trainer to which the state may refer. They are left alone.
        """
        if not self.is_needed:
            return state
        memo = {id(item): item for item in existing}
        found = _search(state, like, memo)
        comes_from_cpu = self.source in (None, CPU) and not self._stored_gpus
        if comes_from_cpu and self.target is not None and is_gpu(self.target):
            if self.source == CPU and _moves_modules_later(memo.values()):
                found = {key: _without_parameter(each) for key, each in found.items()}
            devices = _devices_from_cpu(found, self.target, is_certain=self.source == CPU)
        else:
            devices = {key: self.destination(each.item) for key, each in found.items() if _names_device(each)}
            if self.source is None and self.target is not None and _was_on_another_gpu(found, self.target):
                devices = {key: self.target for key, each in found.items() if is_gpu(_place(each.item))}
        moved = {key: _moved(found[key].item, name) for key, name in devices.items() if name != _place(found[key].item)}
        if not moved:
            return state
        unmoved = {key: each.item for key, each in found.items() if _place(each.item)}
        # A copy replaces each object wherever it occurs, also in tuples and as the key of an optimizer's state.
        return copy.deepcopy(state, memo | unmoved | moved)

    def _storage(self, data: bytes) -> Any:
        torch = _torch()

        def restore(storage: Any, location: str) -> Any:
            if self.destination(location) == location:
                return None  # PyTorch decides
            return storage.to(device=torch.device(self.destination(location)))

        return torch.load(io.BytesIO(data), map_location=restore, weights_only=False)

    def _generator(self, device: Any) -> Any:
        destination = self.destination(device)
        if is_gpu(destination) == is_gpu(str(device)):
            return _torch().Generator(destination)
        return _converting_generator()(destination)


class _Found(NamedTuple):
    """An object of a state."""

    item: Any
    counterpart: Any
    path: tuple[Any, ...]
    """The keys and attribute names that lead to it."""
    stays: bool
    """It is within something that keeps its tensors on the CPU, or that places them itself."""


def _torch() -> Any:
    return importlib.import_module("torch")


def _is_device(value: Any) -> bool:
    if isinstance(value, str):
        kind, _, ordinal = value.partition(":")
        return kind in (CPU, GPU) and (ordinal or "0").isdecimal()
    return isinstance(value, sys.modules["torch"].device)


def _place(item: Any) -> str | None:
    """Return the device of a tensor or a generator, or the name of a device; ``None`` for other objects."""
    torch = sys.modules["torch"]
    if isinstance(item, (torch.Tensor, torch.Generator)):
        return str(item.device)
    return str(item) if _is_device(item) else None


def _names_device(found: _Found) -> bool:
    """Return whether an object is a device. A text such as ``cpu`` counts only under a name that says so."""
    if isinstance(found.item, str) and "device" not in str(found.path[-1:]):
        return False
    return _is_device(found.item)


def _members(item: Any) -> dict[Any, Any]:
    """Return the items and attributes of an object."""
    if isinstance(item, type | ModuleType | FunctionType | logging.Logger) or _place(item):
        return {}
    if isinstance(item, MethodType):
        return {"__self__": item.__self__}
    members = dict(getattr(item, "__dict__", {}))
    members |= {name: getattr(item, name, None) for name in _slots(item)}
    if isinstance(item, dict):
        members.update(item.items())
    elif isinstance(item, list | tuple | deque):
        members.update(enumerate(item))
    return members


def _search(state: Any, like: Any, existing: Mapping[int, Any]) -> dict[int, _Found]:
    """Return the objects of a state, by identity."""
    data = _torch().utils.data
    found: dict[int, _Found] = {}
    pending = [_Found(state, like, path=(), stays=False)]
    while pending:
        each = pending.pop()
        item = each.item
        is_plain = item is None or (isinstance(item, int | float | bytes | str) and not _names_device(each))
        if is_plain or id(item) in existing:
            continue
        known = found.get(id(item))
        if known is not None and (known.counterpart is not None or each.counterpart is None):
            continue
        found[id(item)] = each
        is_optimizer_state = isinstance(item, dict) and item.keys() >= {"state", "param_groups"}
        stays = each.stays or is_optimizer_state or isinstance(item, (data.Dataset, data.DataLoader, data.Sampler))
        counterparts = _members(each.counterpart)
        for key, value in _members(item).items():
            pending.append(_Found(value, counterparts.get(key), (*each.path, key), stays))
    return found


def _moves_modules_later(existing: Iterable[Any]) -> bool:
    """Return whether a constructor has left all parameters on the CPU."""
    parameter_class = _torch().nn.Parameter
    return {_place(item) for item in existing if isinstance(item, parameter_class)} == {CPU}


def _without_parameter(found: _Found) -> _Found:
    """Drop the counterpart of a parameter."""
    return found._replace(counterpart=None) if isinstance(found.item, _torch().nn.Parameter) else found


def _was_on_another_gpu(found: Mapping[int, _Found], target: str) -> bool:
    """Return whether a state has used one GPU, and an optimizer or a counterpart needs the target in its place."""
    on_gpu = {key: each for key, each in found.items() if is_gpu(_place(each.item))}
    places = {_place(each.item) for each in on_gpu.values()} - {GPU}
    if len(places) != 1 or target in places:
        return False
    following = _of_optimizers(found, {})
    return any(target in (following.get(key), _place(each.counterpart)) for key, each in on_gpu.items())


def _devices_from_cpu(found: Mapping[int, _Found], gpu: str, *, is_certain: bool) -> dict[int, str]:
    """Return devices by identity. Unless it ``is_certain``, a trainer on a GPU may have kept all this on the CPU."""
    devices = {}
    for key, each in found.items():
        if _place(each.item) == CPU and (place := _place(each.counterpart)):
            devices[key] = place
    guessed = {key: gpu for key, each in found.items() if key not in devices and _may_belong_on_gpu(each)}
    if not is_certain:
        evidence = devices | _of_optimizers(found, devices)
        if not any(map(is_gpu, evidence.values())):
            return {}
    devices |= _of_optimizers(found, devices | guessed)
    if names := {str(name) for key in guessed.keys() - devices.keys() for name in found[key].path[:1]}:
        _log.warning(
            "moving %s of the trainer's state from the CPU to the GPU; if some tensors have to stay on the CPU, call "
            ".cpu() where you use them",
            shortened(sorted(names), 5),
        )
    return guessed | devices


def _may_belong_on_gpu(found: _Found) -> bool:
    torch = _torch()
    item = found.item
    if found.stays or _place(item) != CPU or isinstance(item, torch.Generator):
        return False
    is_random_state = torch.is_tensor(item) and item.dtype is torch.uint8 and item.ndim == 1
    return not is_random_state


def _of_optimizers(found: Mapping[int, _Found], devices: Mapping[int, str]) -> dict[int, str]:
    """Return the devices for the tensors of optimizers, given those of the parameters that move."""
    torch = _torch()
    optimizers = [each.item for each in found.values() if isinstance(each.item, torch.optim.Optimizer)]
    groups = [(optimizer, group) for optimizer in optimizers for group in optimizer.param_groups]
    result = {}
    for optimizer, group in groups:
        counts_on_cpu = not (group.get("fused") or group.get("capturable"))
        for parameter in group["params"]:
            device = devices.get(id(parameter), str(parameter.device))
            for key, each in _search(optimizer.state.get(parameter), None, {}).items():
                if key in found and torch.is_tensor(each.item):
                    result[key] = CPU if counts_on_cpu and each.path == ("step",) else device
    return result


def _moved(item: Any, device: str) -> Any:
    torch = _torch()
    if isinstance(item, str):
        return device
    if isinstance(item, torch.device):
        return torch.device(device)
    if isinstance(item, torch.Generator):
        return torch.Generator(device).manual_seed(_seed_from(item.get_state()))
    moved = item.detach().to(device).requires_grad_(item.requires_grad)
    if isinstance(item, torch.nn.Parameter):
        moved = torch.nn.Parameter(moved, item.requires_grad)
    vars(moved).update(vars(item))
    if item.grad is not None:
        moved.grad = item.grad.to(device)
    return moved


def _seed_from(state: Any) -> int:
    """Derive a seed from a generator's state. CPUs and GPUs have different algorithms, so it cannot continue."""
    return int.from_bytes(hashlib.blake2b(state.numpy().tobytes(), digest_size=8).digest())


@cache
def _converting_generator() -> Callable[[str], Any]:
    """Return a class of generators that unpickles the state of another kind of device."""

    def set_state(generator: Any, stored: tuple[Any, ...]) -> None:
        generator.manual_seed(_seed_from(stored[-1]))

    return type("Generator", (_torch().Generator,), {"__setstate__": set_state})
