"""Map the tensors of the job's model to flat, numbered blocks of memory, and trained blocks back to updates.

``training.vectorize`` replays recorded PyTorch operations on such blocks, not on a module. The layout is made once in a
round, and holds for the modules of all clients.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

import numpy as np
import torch

from fedjob_client._vectorize.torch.program import Ref
from fedjob_client._vectorize.torch.refusals import refusal
from fedjob_client._vectorize.torch.replay import Replay
from fedjob_client.torch._tensors import _borrowed, tensors_of
from fedjob_client.trainer import Params


@dataclass(frozen=True, kw_only=True)
class BlockLayout:
    """A round's model. Tied tensors have several names, and one block."""

    refs: Sequence[Ref]
    keys: Sequence[str]
    """For each block, a name in the module."""
    slots: Mapping[str, int]
    """The slot of each tensor, by its name in the job's model."""
    learned: Sequence[int]
    """The blocks that require a gradient."""
    start: Sequence[Any]
    """For each block, its values at the start of the round, in one dimension."""
    params: Params

    @classmethod
    def of(cls, trainer: Any, params: Params) -> "BlockLayout":
        """Load a model into a trainer, and describe it."""
        trainer.load(params)
        tensors = tensors_of(trainer.model)
        roles = trainer._fedjob_fates  # noqa: SLF001 - this package is a part of the trainer
        keys = {role.name: role.key for role in roles}  # from a tensor's name in the job to that in the module
        # Tied tensors have one id. Sorting gives the same slots in every round, which cached recordings rely on.
        key_by_id = {id(tensors[keys[name]]): keys[name] for name in sorted(params)}
        slot_by_id = {tensor_id: slot for slot, tensor_id in enumerate(key_by_id)}
        distinct = [tensors[key] for key in key_by_id.values()]
        refs = [Ref.of(slot, tensor) for slot, tensor in enumerate(distinct)]
        for key, tensor, ref in zip(key_by_id.values(), distinct, refs, strict=True):
            _check_tensor(key, tensor, ref)
        for key, tensor in trainer.model.named_parameters():
            if tensor.requires_grad and id(tensor) not in key_by_id:
                raise refusal(f"the parameter {key} is trained, but the job's model lacks it")
        if not any(tensor.requires_grad for tensor in distinct):
            raise refusal("all parameters are frozen")
        return cls(
            refs=refs,
            keys=list(key_by_id.values()),
            slots={name: slot_by_id[id(tensors[keys[name]])] for name in params},
            learned=[slot for slot, tensor in enumerate(distinct) if tensor.requires_grad],
            start=[tensor.detach().as_strided((tensor.numel(),), (1,)).clone() for tensor in distinct],
            params=params,
        )

    @cached_property
    def _shaped(self) -> list[Any]:
        return [block.as_strided(ref.shape, ref.strides) for ref, block in zip(self.refs, self.start, strict=True)]

    @cached_property
    def _bound(self) -> dict[Replay, dict[int, Any]]:
        return {}

    def bound_at_start(self, replay: Replay) -> dict[int, Any]:
        """Return `Replay.bind` for the round's model. The replay must not write to that."""
        if replay not in self._bound:
            self._bound.clear()  # batches of varying shapes would each add one
            self._bound[replay] = replay.bind(self.start)
        return self._bound[replay]

    def tensors(self, model: Any) -> list[Any]:
        """Return the tensor of each block in a client's module."""
        tensors = []
        for key in self.keys:
            owner = vars(model)  # a module's getattr is slow
            *path, name = key.split(".")
            for part in path:
                owner = getattr(owner.get("_modules", {}).get(part), "__dict__", {})
            tensor = owner.get("_parameters", {}).get(name)
            if tensor is None:
                tensor = owner.get("_buffers", {}).get(name)
            if not isinstance(tensor, torch.Tensor):
                raise refusal(f"{key} is not a parameter or a buffer of each client's module")
            tensors.append(tensor)
        return tensors

    def load(self, model: Any) -> list[Any]:
        """Copy the round's model into a client's module, and return its tensors."""
        tensors = self.tensors(model)
        if [tensor.shape for tensor in tensors] != [ref.shape for ref in self.refs]:
            raise refusal("the modules of the clients differ in their shapes")
        with torch.no_grad():
            torch._foreach_copy_(tensors, self._shaped)
        return tensors

    def check_loaded(self, model: Any) -> None:
        """Raise `SettingsError` if a client's module no longer has the round's model."""
        if not all(map(torch.equal, self.tensors(model), self._shaped)):
            raise refusal("make_loader or its loader changes the module's tensors")

    def flat(self, slot: int, array: Any) -> Any:
        """Return an array of a tensor's shape as its block."""
        ref = self.refs[slot]
        return ref.empty().copy_(_borrowed(array)).as_strided((ref.span,), (1,))

    def deltas(self, values: Sequence[Any]) -> Params:
        """Return the updates for blocks whose first axis has the clients."""
        deltas = {}
        for name, slot in self.slots.items():
            ref = self.refs[slot]
            block = values[slot]
            is_float = block.is_floating_point()
            if is_float:
                block = block - self.start[slot]
            array = block.as_strided((len(block), *ref.shape), (block.stride(0), *ref.strides)).cpu().numpy()
            if not is_float:
                # Loading has rounded the job's value, say 2.5 to 2. Subtracting the unrounded one makes the next
                # model the mean of the clients' integers.
                array = array - self.params[name]
            deltas[name] = np.asarray(array, np.float32, order="C")
        return deltas


def _check_tensor(key: str, tensor: Any, ref: Ref) -> None:
    if tensor.is_complex() or (tensor.is_floating_point() and tensor.dtype not in (torch.float32, torch.float64)):
        raise refusal(f"{key} has the type {tensor.dtype}", "use float32 or float64")
    if type(tensor) not in (torch.Tensor, torch.nn.Parameter) or ref.span != tensor.numel():
        raise refusal(f"{key} is not a plain, dense tensor")
